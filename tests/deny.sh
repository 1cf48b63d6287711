#!/usr/bin/env bash
# Checks the licences and the sources of all dependencies (deny.toml), and that none has a known
# vulnerability. The list of those is on GitHub; where that cannot be reached, it exits with 77.
set -euo pipefail
cd "$(dirname "$0")/.."
tools=$PWD/target/deny
export PATH=$PATH:$tools/bin
if ! command -v cargo-deny >/dev/null; then
    micromamba create -y -q -p "$tools" -c conda-forge --override-channels cargo-deny \
        || cargo install --quiet --locked --root "$tools" cargo-deny
fi
cargo deny check bans licenses sources
database=https://github.com/RustSec/advisory-db
export GIT_TERMINAL_PROMPT=0
if timeout 20 git ls-remote --exit-code "$database" HEAD >/dev/null 2>&1; then
    cargo deny check advisories
else
    echo "deny: $database cannot be reached; vulnerabilities are not checked" >&2
    exit 77
fi
