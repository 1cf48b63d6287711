#!/usr/bin/env bash
# Records a profile for profile-guided optimisation, and prints its path:
#   deploy/pgo.sh
# Builds an instrumented binary with the RUSTFLAGS of the build that is to use the profile, and runs the
# benchmark's loads on it. Needs Go, and the llvm-profdata of rustc's LLVM version (LLVM_PROFDATA).
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
mkdir -p "${CARGO_TARGET_DIR:-$root/target}"
target=$(cd "${CARGO_TARGET_DIR:-$root/target}" && pwd)
triple=$(rustc -vV | sed -n 's/^host: //p')
llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
profdata=${LLVM_PROFDATA:-$(rustc --print sysroot)/lib/rustlib/$triple/bin/llvm-profdata}
if [[ $("$profdata" --version 2>&1) != *"LLVM version $llvm."* ]]; then
    echo "$profdata is not llvm-profdata $llvm: run 'rustup component add llvm-tools', or set LLVM_PROFDATA" >&2
    exit 1
fi
command -v go >/dev/null || { echo "the load needs Go" >&2; exit 1; }

work=$target/pgo
RUSTFLAGS="${RUSTFLAGS:-} -C profile-generate=$work/raw" cargo build --manifest-path "$root/Cargo.toml" \
    --target-dir "$work" --target "$triple" --profile dist --locked --package ottla-cli
rm -rf "$work/raw" "$work"/*.profdata
# Code that no load runs is optimised for size, so both protocols and TLS take part.
LLVM_PROFILE_FILE=$work/raw/%m.profraw "$root/bench/run" compare --ottla "$work/$triple/dist/ottla" \
    --systems ottla --rounds 1 --seconds 3 --data "$work/data" \
    --rows single,singles,latency,medium,large,grpc,small,zstd,read,partitions,tls >&2
"$profdata" merge -o "$work/merged" "$work/raw"
# Cargo builds again when the name changes, not the content.
profile=$work/$(cksum <"$work/merged" | cut -d' ' -f1).profdata
mv "$work/merged" "$profile"
echo "$profile"
