#!/usr/bin/env bash
# The public items of ottla-client, and ottla_node::Cluster with its error, only grow: cargo-semver-checks compares
# them with those of the last release. Any break fails, whatever the version numbers are. Installs the tool below
# target/, once. Needs jq and the full git history.
#
#     tests/compat/semver.sh
set -euo pipefail
cd "$(dirname "$0")/../.."
release=$(tail -n 1 tests/compat/releases.txt)
# It reads rustdoc's JSON of only a few versions of Rust, so a newer compiler may need a newer one.
version=0.51.0
# Of ottla-node, only these names are promised. The rest is public for the program `ottla`.
promised='["Cluster", "NodeError"]'

command -v jq >/dev/null || { echo "semver: jq is missing" >&2; exit 2; }
git rev-parse --quiet --verify "$release^{commit}" >/dev/null || {
    echo "semver: commit $release is missing; fetch the full history" >&2
    exit 2
}
folder=$(realpath -m "${CARGO_TARGET_DIR:-target}")/semver
tools=$folder/tools-$version
if [ ! -x "$tools/bin/cargo-semver-checks" ]; then
    # Optimising the tool would take longer than the comparison does without.
    CARGO_PROFILE_DEV_DEBUG=false cargo install --quiet --debug --locked --root "$tools" --version "$version" \
        cargo-semver-checks
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# document NAME: writes rustdoc's JSON of the sources in the tar archive on stdin to $work/NAME/CRATE.json. The tool
# could do that itself, but would ignore Cargo.lock and compile the dependencies four times.
document() {
    mkdir "$work/$1"
    # Both trees share a target directory, in which Cargo tells their crates apart only by the files' times.
    tar -x --touch -C "$work/$1"
    (
        cd "$work/$1"
        export RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS="-Z unstable-options --output-format json --document-private-items \
            --document-hidden-items --cap-lints allow"
        cargo doc --quiet --locked --no-deps --lib -p ottla-client -p ottla-node --target-dir "$folder/build"
    )
    mv "$folder"/build/doc/{ottla_client,ottla_node}.json "$work/$1"
}
git archive "$release" | document released
git ls-files -z --cached --others --exclude-standard | tar -c --null --files-from - --ignore-failed-read |
    document current

# The tool checks what can be imported from the released crate's root, so the other names are removed from it.
jq --argjson promised "$promised" '.index as $items
    | .index[.root | tostring].inner.module.items |= (
        map(select($items[tostring] | (.inner.use.name // .name) | IN($promised[])))
        | if length == ($promised | length) then . else error("ottla-node does not export \($promised)") end)' \
    "$work/released/ottla_node.json" >"$work/promised.json"
mv "$work/promised.json" "$work/released/ottla_node.json"

failed=0
for crate in ottla_client ottla_node; do
    # A minor release may add items, and break none.
    if "$tools/bin/cargo-semver-checks" semver-checks --release-type minor \
        --baseline-rustdoc "$work/released/$crate.json" --current-rustdoc "$work/current/$crate.json"; then
        echo "semver: $crate is compatible with $release"
    else
        echo "semver: $crate failed the comparison with $release" >&2
        failed=1
    fi
done
exit "$failed"
