#!/usr/bin/env bash
# Builds the container image of the operator:
#   deploy/operator/build.sh [TAG [BINARY]]
# The tag is ottla-operator:latest if not given. Without a finished binary, one is built. Needs a
# Docker engine; pulls nothing.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
tag=${1:-ottla-operator:latest}

if [ $# -gt 1 ]; then
    binary=$2
else
    (cd "$here" && cargo build --release --locked)
    binary="${CARGO_TARGET_DIR:-$here/target}/release/ottla-operator"
fi

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
rootfs="$context/rootfs"
mkdir -p "$rootfs/etc"
install -m 755 "$binary" "$rootfs/ottla-operator"
"$here/../image/libraries.sh" "$binary" "$rootfs"
# Host names are looked up in files first, then by DNS.
printf 'hosts: files dns\n' > "$rootfs/etc/nsswitch.conf"
cp "$here/Dockerfile" "$context/Dockerfile"
docker build --tag "$tag" "$context"
