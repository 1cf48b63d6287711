#!/usr/bin/env bash
# Collects what the images are made of, for the Dockerfile:
#   deploy/image/files.sh BINARY DIRECTORY
# DIRECTORY/rootfs is the minimal image. It gets this machine's CA bundle, or the one that
# SSL_CERT_FILE names. Linux only.
set -euo pipefail
umask 022
here=$(cd "$(dirname "$0")" && pwd)
binary=$1
rootfs=$2/rootfs

bundle=${SSL_CERT_FILE:-}
for known in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt \
    /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem; do
    if [ -z "$bundle" ] && [ -f "$known" ]; then bundle=$known; fi
done
if ! grep -qs 'BEGIN CERTIFICATE' "$bundle"; then
    echo "no CA bundle${bundle:+ in $bundle}; install ca-certificates, or set SSL_CERT_FILE" >&2
    exit 2
fi

install -d -m 775 "$2"/data/{ottla,ottla-objects}
mkdir -p "$rootfs"/{etc/ottla,tmp,var/lib/kafka/data,bitnami/kafka,kafka}
chmod 1777 "$rootfs/tmp"
# The volumes of Kafka's images. Compose files run those as several users.
chmod 777 "$rootfs"/{var/lib/kafka/data,bitnami/kafka,kafka}
install -m 755 "$binary" "$rootfs/ottla"
"$rootfs/ottla" --version >/dev/null
"$here/libraries.sh" "$binary" "$rootfs"
# For the JWKS of an identity provider with a public certificate.
install -D -m 644 "$bundle" "$rootfs/etc/ssl/certs/ca-certificates.crt"
# Host names are looked up in files first, then by DNS.
printf 'hosts: files dns\n' > "$rootfs/etc/nsswitch.conf"
printf 'ottla:x:65532:65532::/:/ottla\n' > "$rootfs/etc/passwd"
install -m 755 -t "$2" "$here/kafka-layout.sh" "$here/cub" "$here/start-kafka.sh"
