#!/bin/sh
# Copies the protocol files for Java's generator:
#
#     proto/for-java.sh DIRECTORY
#
# That generator gives the string field `key` a method getKeyBytes(), which clashes with the field
# `key_bytes`. The copy names such fields raw_key and raw_value. Their bytes and JSON stay the same.
set -eu
out=${1:?usage: for-java.sh DIRECTORY}/ottla/v1
source=$(cd "$(dirname "$0")/ottla/v1" && pwd -P)
mkdir -p "$out"
[ "$(cd "$out" && pwd -P)" != "$source" ] || { echo "for-java: choose another directory" >&2; exit 2; }
for file in "$source"/*.proto; do
    sed -E 's/bytes (key|value)_bytes = ([0-9]+);/bytes raw_\1 = \2 [json_name = "\1Bytes"];/' "$file" >"$out/${file##*/}"
done
