#!/usr/bin/env bash
# Builds a container image of an Ottla node:
#   deploy/image/build.sh [--kafka] [TAG [BINARY]]
# The minimal image, ottla:latest, or with --kafka the variant with a shell and Kafka's scripts,
# ottla-kafka:latest. Needs a Docker engine. Without a finished binary, the engine compiles one.
# A finished binary needs a Linux host; the minimal image then pulls nothing.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
target=minimal name=ottla
if [ "${1:-}" = --kafka ]; then
    target=kafka name=ottla-kafka
    shift
fi
tag=${1:-$name:latest}

if [ $# -lt 2 ]; then
    exec docker build --file "$here/Dockerfile" --target $target --tag "$tag" "$here/../.."
fi
if [ "$(uname -s)" != Linux ]; then
    echo "a finished binary needs a Linux host; without it, the engine compiles one" >&2
    exit 2
fi

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
"$here/files.sh" "$2" "$context/files"
# The stage is replaced as text, because builders without BuildKit also run unused stages.
{
    printf 'FROM scratch AS files\nCOPY files/ /files/\n'
    sed -n '/^FROM scratch AS minimal$/,$p' "$here/Dockerfile"
} > "$context/Dockerfile"
docker build --target $target --tag "$tag" "$context"
