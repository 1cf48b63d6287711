#!/usr/bin/env bash
# Programs written for a released Rust client still compile: type-checks the examples of the latest release, also those
# in the client's documentation, against client/. Needs jq and the full git history.
#
#     tests/compat/client_examples.sh [CARGO OPTION…]
#
# It uses the libraries that `cargo test` builds with these options, by default --workspace. After that command, with
# the same options and environment, Cargo compiles nothing.
set -euo pipefail
cd "$(dirname "$0")/../.."
command -v jq >/dev/null || { echo "client_examples: jq is missing" >&2; exit 2; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

[ $# -gt 0 ] || set -- --workspace --locked
cargo test --no-run --quiet --message-format json-render-diagnostics "$@" >"$work/artifacts.json"
metadata=$(jq -r 'select(.reason == "compiler-artifact" and .target.name == "ottla_client" and (.profile.test | not))
    | .filenames[] | select(endswith(".rmeta"))' "$work/artifacts.json")
[ -f "$metadata" ] || { echo "client_examples: Cargo names no single build of the client: $metadata" >&2; exit 2; }
# Each crate has a folder of its own.
mapfile -t libraries < <(jq -r '.filenames[]? | select(test("\\.(rlib|so)$")) | "-Ldependency=" + sub("/[^/]*$"; "")' \
    "$work/artifacts.json")

# Cargo builds some crates twice, such as prost for build scripts. The examples need the builds that the client uses,
# and rustc names those on the linker's command line. The linker is `true`, so nothing is linked.
echo 'use ottla_client as _; fn main() {}' |
    rustc - --edition 2021 --extern "ottla_client=${metadata%.rmeta}.rlib" "${libraries[@]}" \
        -C linker=true -C linker-flavor=gcc --print link-args -o "$work/probe" >"$work/link-args"
externs=()
while read -r file; do
    crate=${file##*/lib}
    externs+=(--extern "${crate%-*}=$file")
done < <(grep -oE '[^"]*/out/lib\w+-[0-9a-f]+\.rlib' "$work/link-args")

# doc_examples FILE: writes each Rust block of the file's doc comments to FILE-LINE.rs, and prints that name.
# The block becomes a closure, because it may use `?` and end with a Result.
doc_examples() {
    awk '!sub(/^ *\/\/[\/!] ?/, "") { next }
        /^```/ {
            if (out) { print "}; }" >out; close(out); out = "" }
            inside = !inside
            if (inside && /^```(rust|no_run|should_panic|,)*$/) {
                out = FILENAME; sub(/\.rs$/, "-" FNR ".rs", out)
                print out; print "fn main() { let _ = || {" >out
            }
            next
        }
        out { sub(/^ *#( |$)/, ""); print >out }' "$1"
}

release=$(tail -n 1 tests/compat/releases.txt)
git rev-parse --quiet --verify "$release^{commit}" >/dev/null || {
    echo "client_examples: commit $release is missing; fetch the full history" >&2
    exit 2
}
mkdir "$work/$release"
git archive "$release" Cargo.toml client tests | tar -x -C "$work/$release"
cd "$work"
edition=$(sed -n 's/^edition = "\(.*\)"$/\1/p' "$release/Cargo.toml")
find "$release" -path '*/examples/*.rs' -exec awk '/ottla_client/ { print FILENAME; nextfile }' {} + >examples
find "$release/client/src" -name '*.rs' >sources
while read -r source; do doc_examples "$source"; done <sources >>examples
mapfile -t examples < <(sort examples)
[ ${#examples[@]} -gt 0 ] || { echo "client_examples: $release has no example" >&2; exit 2; }
passed=0
for example in "${examples[@]}"; do
    if rustc "$example" --edition "$edition" --crate-name example --emit metadata --cap-lints allow \
        "${libraries[@]}" "${externs[@]}" --out-dir out; then
        passed=$((passed + 1))
    else
        echo "client_examples: $example no longer compiles" >&2
    fi
done
echo "client_examples: $passed of ${#examples[@]} examples of $release compile"
[ "$passed" = ${#examples[@]} ]
