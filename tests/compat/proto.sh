#!/usr/bin/env bash
# Programs built from the released protocol files keep working with these: `buf breaking` compares
# proto/ with the named releases, or with the latest, after `buf lint`. Needs npm, which installs buf once, and the full git history.
#
#     tests/compat/proto.sh [RELEASED_COMMIT…]
set -euo pipefail
cd "$(dirname "$0")/../.."
releases=("$@")
[ $# -gt 0 ] || releases=("$(tail -n 1 tests/compat/releases.txt)")
version=1.76.0
# FILE is the strictest set of rules. It covers the bytes, the JSON and the generated code.
# Only brokers call ReplicaService, and test_upgrade.py covers what they need.
rules='{"version":"v2","breaking":{"use":["FILE"],"ignore_only":{"RPC_NO_DELETE":["ottla/v1/replica.proto"]}}}'

command -v npm >/dev/null || { echo "proto: npm is missing; install Node.js" >&2; exit 2; }
for released in "${releases[@]}"; do
    git rev-parse --quiet --verify "$released^{commit}" >/dev/null || {
        echo "proto: commit $released is missing; fetch the full history" >&2
        exit 2
    }
done
tools=${XDG_CACHE_HOME:-$HOME/.cache}/ottla/buf-$version
if [ ! -x "$tools/node_modules/.bin/buf" ]; then
    mkdir -p "$tools"
    npm install --silent --no-audit --no-fund --prefix "$tools" "@bufbuild/buf@$version"
fi
(cd proto && "$tools/node_modules/.bin/buf" lint)
old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
failed=0
for released in "${releases[@]}"; do
    against=$(mktemp -d -p "$old")
    git archive "$released" proto/ottla | tar -x -C "$against"
    code=0
    (cd proto && "$tools/node_modules/.bin/buf" breaking --config "$rules" --against "$against/proto") || code=$?
    case $code in
    0) echo "proto: compatible with $released" ;;
    100) echo "proto: these changes break programs built for $released" >&2 ;;
    *) echo "proto: buf failed with $code" >&2 ;;
    esac
    [ "$code" = 0 ] || failed=$code
done
exit "$failed"
