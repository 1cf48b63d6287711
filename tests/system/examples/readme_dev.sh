#!/usr/bin/env bash
# The README's main command: a cluster comes up, takes a record, gives it back, and stops on Ctrl-C.
#
#     tests/system/examples/readme_dev.sh [OTTLA]    default: builds and runs it with cargo
set -euo pipefail
cd "$(dirname "$0")/../../.."
out=$(mktemp)
trap 'rm -f "$out"' EXIT
if [ $# = 0 ]; then
    # Building takes minutes, and starting seconds.
    cargo build --quiet
    cargo run --quiet -- dev > "$out" &
else
    "$1" dev > "$out" &
fi
dev=$!
trap 'rm -f "$out"; kill "$dev" 2>/dev/null || true' EXIT
ottla=${1:-target/debug/ottla}
# The table of nodes is printed once all of them serve.
deadline=$((SECONDS + 60))
until grep -q 127.0.0.1:9092 "$out"; do
    kill -0 "$dev" 2>/dev/null && [ $SECONDS -lt $deadline ] || { echo "the table of nodes is missing" >&2; exit 1; }
    sleep 0.1
done
"$ottla" cluster health
"$ottla" topic create greetings --partitions 3
echo "hello" | "$ottla" produce greetings
read_back=$("$ottla" consume greetings --from-beginning --max-messages 1 --timeout 10s)
[ "$read_back" = hello ] || { echo "read back '$read_back' instead of 'hello'" >&2; exit 1; }
kill -INT "$dev"
wait "$dev"
echo "readme: ok"
