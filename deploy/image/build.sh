#!/usr/bin/env bash
# Builds the container image of an Ottla node:
#   deploy/image/build.sh [TAG [BINARY]]
# The tag is ottla:latest if not given. Without a finished binary, one is built with
# `cargo build --profile dist`. Needs a Docker engine; pulls nothing.
# The image gets this machine's CA bundle, or the one that SSL_CERT_FILE names.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
tag=${1:-ottla:latest}

bundle=${SSL_CERT_FILE:-}
for known in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt \
    /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem; do
    if [ -z "$bundle" ] && [ -f "$known" ]; then bundle=$known; fi
done
if ! grep -qs 'BEGIN CERTIFICATE' "$bundle"; then
    echo "no CA bundle${bundle:+ in $bundle}; install ca-certificates, or set SSL_CERT_FILE" >&2
    exit 2
fi

if [ $# -gt 1 ]; then
    binary=$2
else
    (cd "$root" && cargo build --profile dist --locked --bin ottla)
    binary="${CARGO_TARGET_DIR:-$root/target}/dist/ottla"
fi

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
rootfs="$context/rootfs"
mkdir -p "$context/data" "$rootfs/etc/ottla" "$rootfs/tmp"
chmod 1777 "$rootfs/tmp"
install -m 755 "$binary" "$rootfs/ottla"
# The program's shared libraries, at the places where it looks for them.
ldd "$binary" | awk '/=> \//{print $3} /^\t\/lib/{print $1}' | while read -r library; do
    mkdir -p "$rootfs$(dirname "$library")"
    cp -L "$library" "$rootfs$library"
done
# For the JWKS of an identity provider with a public certificate.
install -D -m 644 "$bundle" "$rootfs/etc/ssl/certs/ca-certificates.crt"
# Host names are looked up in files first, then by DNS.
printf 'hosts: files dns\n' > "$rootfs/etc/nsswitch.conf"
printf 'ottla:x:65532:65532::/:/ottla\n' > "$rootfs/etc/passwd"
cp "$here/Dockerfile" "$context/Dockerfile"
docker build --tag "$tag" "$context"
