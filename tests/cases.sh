#!/usr/bin/env bash
# Runs cases: each is a script that starts a cluster, does what a user does, and exits with 0 if the
# outcome is right. They run one at a time, because some wait for fixed times.
#
#     tests/cases.sh [OTTLA [CASE…]]     default: target/release/ottla, and every file in OTTLA_CASES
#
# PORT is the first port, 22000 by default; each case has the next hundred. PYTHON is a Python with
# confluent-kafka, by default that of tests/clients.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
program=${1:-$root/target/release/ottla}
folder=${OTTLA_CASES:-$root/../shared/cases}
port=${PORT:-22000}
# No case takes longer, unless it hangs.
limit=300

[ -x "$program" ] || { echo "cases: there is no program $program; build it, or name another" >&2; exit 2; }
cases=("${@:2}")
[ ${#cases[@]} -gt 0 ] || mapfile -t cases < <(find "$folder/" -maxdepth 1 -type f ! -name '*.md' | sort)
[ ${#cases[@]} -gt 0 ] || { echo "cases: there are no cases in $folder (OTTLA_CASES)" >&2; exit 2; }
if [ -z "${PYTHON:-}" ]; then
    python3 "$root/tests/clients/run.py" --install-only librdkafka
    PYTHON=${CARGO_TARGET_DIR:-$root/target}/clients/python/bin/python
fi
OTTLA=$(readlink -f "$program")
export OTTLA PYTHON

failed=()
for script in "${cases[@]}"; do
    name=$(basename "$script") began=$SECONDS code=0
    output=$(PORT=$port timeout "$limit" "$(realpath -m "$script")" 2>&1 </dev/null) || code=$?
    case $code in
    0) echo "ok      $name ($((SECONDS - began)) s)" ;;
    124) printf 'FAILED  %s: not done after %s s\n%s\n' "$name" "$limit" "$output" ;;
    *) printf 'FAILED  %s (%s)\n%s\n' "$name" "$code" "$output" ;;
    esac
    [ "$code" = 0 ] || failed+=("$name")
    port=$((port + 100))
done
[ ${#failed[@]} = 0 ] || { echo "cases: failed: ${failed[*]}" >&2; exit 1; }
echo "cases: ${#cases[@]} ok"
