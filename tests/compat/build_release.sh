#!/usr/bin/env bash
# Builds a released version from its commit, once, and prints the path of its program. Needs the full git history.
#
#     tests/compat/build_release.sh COMMIT
set -euo pipefail
cd "$(dirname "$0")/../.."
commit=${1:?usage: tests/compat/build_release.sh COMMIT}
releases=$(realpath -m "${CARGO_TARGET_DIR:-target}")/releases
folder=$releases/$commit

if [ ! -x "$folder/ottla" ]; then
    git rev-parse --quiet --verify "$commit^{commit}" >/dev/null || {
        echo "build_release: commit $commit is missing; fetch the full history" >&2
        exit 2
    }
    # Outside the clone, so that Cargo finds neither its workspace nor its configuration.
    sources=$(mktemp -d)
    trap 'rm -rf "$sources"' EXIT
    git archive "$commit" | tar -x --touch -C "$sources"
    # The releases share the builds of their dependencies.
    build=$releases/build
    (cd "$sources" && cargo build --release --locked --quiet --package ottla-cli --target-dir "$build")
    mkdir -p "$folder"
    mv "$build/release/ottla" "$folder/ottla"
fi
echo "$folder/ottla"
