#!/usr/bin/env bash
# This version and the released ones work together: it opens their data, serves their programs, and
# replaces them node by node in a running cluster, which can go back until the upgrade is finished.
#
#     tests/compat.sh [OTTLA]      default: target/release/ottla
#
# OTTLA_RELEASES is a folder with data and programs of released versions, and the checks that use
# them. Needs zstd.
set -euo pipefail
cd "$(dirname "$0")/.."
ottla=${1:-target/release/ottla}
releases=${OTTLA_RELEASES:-../shared/compat}

[ -x "$ottla" ] || { echo "compat: there is no program $ottla; build it, or name another" >&2; exit 2; }
if ! compgen -G "$releases/*/ottla.zst" >/dev/null; then
    echo "compat: there are no released versions in $releases (OTTLA_RELEASES)" >&2
    exit 2
fi
command -v zstd >/dev/null || { echo "compat: zstd is missing; install it" >&2; exit 2; }
failed=()
for check in opens clients rolls surface; do
    echo "compat: $check"
    "$releases/$check" "$ottla" || failed+=("$check")
done
old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
for release in "$releases"/*/ottla.zst; do
    check="upgrade from $(basename "$(dirname "$release")")"
    echo "compat: $check"
    zstd -dcqf "$release" >"$old/ottla"
    chmod +x "$old/ottla"
    python3 tests/upgrade.py --ottla "$ottla" --old "$old/ottla" || failed+=("$check")
done
if [ ${#failed[@]} -gt 0 ]; then
    echo "compat: failed: ${failed[*]}" >&2
    exit 1
fi
echo "compat: ok"
