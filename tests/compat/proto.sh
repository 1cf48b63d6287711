#!/usr/bin/env bash
# Programs built from the released protocol files keep working with these: `buf breaking` compares
# proto/ with the released version. Needs npm, which installs buf once, and the full git history.
#
#     tests/compat/proto.sh [RELEASED_COMMIT]
set -euo pipefail
cd "$(dirname "$0")/../.."
released=${1:-2ea8dc8c64c2}
version=1.76.0
# FILE is the strictest set of rules. It covers the bytes, the JSON and the generated code.
rules='{"version":"v2","breaking":{"use":["FILE"]}}'

command -v npm >/dev/null || { echo "proto: npm is missing; install Node.js" >&2; exit 2; }
git rev-parse --quiet --verify "$released^{commit}" >/dev/null || {
    echo "proto: commit $released is missing; fetch the full history" >&2
    exit 2
}
tools=${XDG_CACHE_HOME:-$HOME/.cache}/ottla/buf-$version
if [ ! -x "$tools/node_modules/.bin/buf" ]; then
    mkdir -p "$tools"
    npm install --silent --no-audit --no-fund --prefix "$tools" "@bufbuild/buf@$version"
fi
old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
git archive "$released" proto/ottla | tar -x -C "$old"
cd proto
code=0
"$tools/node_modules/.bin/buf" breaking --config "$rules" --against "$old/proto" || code=$?
case $code in
0) echo "proto: compatible with $released" ;;
100) echo "proto: these changes break programs built for $released" >&2 ;;
*) echo "proto: buf failed with $code" >&2 ;;
esac
exit "$code"
