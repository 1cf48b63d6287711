#!/usr/bin/env bash
# Builds everything that a release has for this machine's platform, into target/dist-files/:
#   deploy/release.sh [BINARY]
# Without a finished binary, one is built: static on Linux. The Debian package needs dpkg-deb, and the
# images need a Docker engine; what is left out is named. With PGO=1, the build is optimised with the
# profile of pgo.sh.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(dirname "$here")
mkdir -p "${CARGO_TARGET_DIR:-$root/target}"
target=$(cd "${CARGO_TARGET_DIR:-$root/target}" && pwd)
out=$target/dist-files
system=$(uname -s | tr '[:upper:]' '[:lower:]')

if [ $# -gt 0 ]; then
    binary=$1
else
    # With an explicit target, the flag does not reach proc macros, which cannot be static.
    triple=$(rustc -vV | sed -n 's/^host: //p')
    if [ "$system" = linux ]; then export RUSTFLAGS="${RUSTFLAGS:-} -C target-feature=+crt-static"; fi
    if [ "${PGO:-}" = 1 ]; then
        profile=$("$here/pgo.sh")
        export RUSTFLAGS="${RUSTFLAGS:-} -C profile-use=$profile"
    fi
    cargo build --manifest-path "$root/Cargo.toml" --target-dir "$target" --target "$triple" \
        --profile dist --locked --package ottla-cli
    binary=$target/$triple/dist/ottla
fi

# The files of the last run stay until this one has succeeded.
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
files=$stage/files
mkdir "$files"
install -m 755 "$binary" "$stage/ottla"
binary=$stage/ottla
version=$("$binary" --version | cut -d' ' -f2)
platform=$version-$system-$(uname -m)

cp "$root/LICENSE" "$stage"
tar -czf "$files/ottla-$platform.tar.gz" -C "$stage" ottla LICENSE
"$here/wheel/build.sh" "$binary" "$files" >/dev/null

if [ "$system" = linux ] && command -v dpkg-deb >/dev/null; then
    "$here/deb/build.sh" "$binary" "$files" >/dev/null
else
    echo "no Debian package: it needs Linux and dpkg-deb" >&2
fi

if docker info >/dev/null 2>&1; then
    # On macOS, the engine compiles a binary for Linux.
    finished=()
    if [ "$system" = linux ]; then finished=("$binary"); fi
    "$here/image/build.sh" "ottla:$version" ${finished[@]+"${finished[@]}"}
    "$here/image/build.sh" --kafka "ottla-kafka:$version" ${finished[@]+"${finished[@]}"}
    docker save "ottla:$version" "ottla-kafka:$version" |
        gzip > "$files/ottla-images-$version-$(uname -m).tar.gz"
else
    echo "no images: no Docker engine runs" >&2
fi

if command -v sha256sum >/dev/null; then sum=(sha256sum); else sum=(shasum -a 256); fi
(cd "$files" && "${sum[@]}" ottla* > SHA256SUMS)
rm -rf "$out"
mv "$files" "$out"
ls -1 "$out"/*
