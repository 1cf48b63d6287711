#!/usr/bin/env bash
# Copies the loader and the shared libraries of a program into the root of an image:
#   deploy/image/libraries.sh BINARY ROOTFS
set -euo pipefail
rootfs=$2

# ldd fails for a static program.
needed=$(ldd "$1" 2>/dev/null) || exit 0
[[ $needed == *libc.so* ]] || exit 0
loader=$(awk '$1 ~ /^\// {print $1}' <<<"$needed")
install -D -m 755 "$loader" "$rootfs$loader"
# An image has no ld.so.cache, so every library goes beside libc, where the loader always searches.
folder=$(dirname "$(awk '$1 ~ /^libc\.so/ {print $3}' <<<"$needed")")
awk '$1 !~ /^\// && $3 ~ /^\// {print $1, $3}' <<<"$needed" | while read -r name library; do
    install -D -m 755 "$library" "$rootfs$folder/$name"
done
