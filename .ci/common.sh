# shellcheck shell=bash
# What the scripts in this folder share.

export CARGO_TERM_COLOR=never
# In a fresh clone nothing is built twice, so incremental builds only cost time.
[ -z "${CI:-}" ] || export CARGO_INCREMENTAL=0

step() { printf '\n=== %s (%s s)\n' "$1" "$SECONDS"; }

# The only checks that may not run, because they need what cannot be installed. They exit with 77 then.
declare -A optional=(
    [advisories]="needs to reach RustSec's database on GitHub"
    [containers]="needs a machine on which a Docker engine may start"
)
outcomes=$(mktemp -d)

# if_possible NAME COMMAND…
if_possible() {
    local need=${optional[$1]} code=0
    "${@:2}" || code=$?
    case $code in
    0) echo "ran" ;;
    77) echo "DID NOT RUN: $need" ;;
    *) echo "failed" ;;
    esac >"$outcomes/$1"
    [ "$code" = 0 ] || [ "$code" = 77 ]
}

list_optional() {
    step "checks that cannot run everywhere"
    for name in "${!optional[@]}"; do
        echo "$name: $(cat "$outcomes/$name" 2>/dev/null || echo "not in this run")"
    done
    rm -r "$outcomes"
}
trap list_optional EXIT

# install_missing PROGRAM[:PACKAGE]…: installs Debian's package of each program that is missing.
install_missing() {
    local wanted missing=()
    for wanted in "$@"; do
        command -v "${wanted%:*}" >/dev/null || missing+=("${wanted#*:}")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    apt-get update -qq || true
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "${missing[@]}" >/dev/null
}

# cargo_operator COMMAND [ARGUMENT…]: the operator is a workspace of its own.
cargo_operator() {
    cargo "$1" --manifest-path deploy/operator/Cargo.toml --target-dir target/operator --locked "${@:2}"
}
