#!/usr/bin/env bash
# Builds the Python wheel of Ottla from a binary that runs on this machine:
#   deploy/wheel/build.sh BINARY [DIRECTORY]
# The wheel is written to DIRECTORY, by default target/wheel/. Needs python3 with venv.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
target="${CARGO_TARGET_DIR:-$root/target}"
binary=${1:?usage: build.sh BINARY [DIRECTORY]}
out=${2:-$target/wheel}

platform_tag() {
    local arch oldest
    arch=$(uname -m)
    if [ "$(uname -s)" = Darwin ]; then
        oldest=$(otool -l "$binary" |
            awk '$1 == "cmd" {cmd = $2} $1 == "minos" || (cmd ~ /VERSION_MIN/ && $1 == "version") {print $2}')
        # From macOS 11 on, pip knows only major versions.
        case $oldest in
        10.*) echo "macosx_10_$(echo "$oldest" | cut -d. -f2)_$(lipo -archs "$binary")" ;;
        *) echo "macosx_${oldest%%.*}_0_$(lipo -archs "$binary")" ;;
        esac
    elif [[ $(ldd "$binary" 2>&1) == *libc.so* ]]; then
        # The oldest glibc that has every symbol that the binary uses.
        oldest=$(grep -ao 'GLIBC_2\.[0-9]*' "$binary" | sort -uV | tail -n1)
        echo "manylinux_2_${oldest#*.}_$arch"
    else
        # A static binary needs no C library.
        echo "manylinux_2_17_$arch.musllinux_1_1_$arch"
    fi
}

mkdir -p "$target"
tools=$(cd "$target" && pwd)/wheel-tools
[ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
"$tools/bin/pip" install --quiet --disable-pip-version-check hatchling==1.33.0 wheel==0.48.0 grpcio-tools==1.86.1

stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
mkdir -p "$stage/bin" "$out"
cp -R "$here"/{ottla,pyproject.toml,README.md} "$root/LICENSE" "$stage"
"$tools/bin/python" -m grpc_tools.protoc -I "$root/proto" --{python,pyi,grpc_python}_out="$stage" \
    "$root"/proto/ottla/v1/*.proto
touch "$stage/ottla/v1/__init__.py"
cp "$root/proto/service-config.json" "$stage/ottla/v1"
install -m 755 "$binary" "$stage/bin/ottla"
version=$("$stage/bin/ottla" --version | cut -d' ' -f2)
tag=$(platform_tag)
(cd "$stage" && OTTLA_VERSION=$version "$tools/bin/hatchling" build --target wheel >log 2>&1) ||
    { cat "$stage/log" >&2; exit 1; }
wheel=$("$tools/bin/wheel" tags --remove --platform-tag "$tag" "$stage"/dist/*.whl)
mv "$stage/dist/$wheel" "$out"
echo "$out/$wheel"
