#!/usr/bin/env bash
# The examples of docs/applications.md, typed as there, and those of the Rust client
# (client/examples/), against a running `ottla dev`.
#
#     tests/system/examples/examples.sh [OTTLA]    default: target/release/ottla
#
# Needs python3 with venv, and cargo. The Rust example takes the client from the last commit. PORT is
# the port of the cluster, 9092 by default.
set -euo pipefail
cd "$(dirname "$0")/../../.."
clone=$PWD
ottla=$(readlink -f "${1:-target/release/ottla}")
port=${PORT:-9092}
export OTTLA_BOOTSTRAP=127.0.0.1:$port
built=${CARGO_TARGET_DIR:-$clone/target}
# Later runs reuse the build.
export CARGO_TARGET_DIR=$clone/target/examples CARGO_PROFILE_DEV_DEBUG=false

for example in tests/system/examples/hello{_kafka,}.py tests/examples/hello.rs; do
    # The guide shows each example as it is, without its first comment.
    python3 - "$example" <<'CHECK' || { echo "examples: the guide does not show $example" >&2; exit 1; }
import pathlib, sys
text = pathlib.Path(sys.argv[1]).read_text().split("\n", 2)[2].strip()
sys.exit(text not in pathlib.Path("docs/applications.md").read_text())
CHECK
done

work=$(mktemp -d)
"$ottla" dev --nodes 1 --base-port "$port" >"$work/dev.log" 2>&1 &
dev=$!
program=
trap '[ -z "$program" ] || kill "$program"; kill -INT $dev 2>/dev/null; wait $dev 2>/dev/null; rm -rf "$work"' EXIT
"$ottla" cluster health -w -e --timeout 30s >/dev/null 2>&1 || { cat "$work/dev.log" >&2; exit 1; }
"$ottla" topic create orders --partitions 3 >/dev/null

expect() {
    grep -q "$1" "$2" || { echo "examples: '$1' is missing in:" >&2; cat "$2" >&2; exit 1; }
}

python3 -m venv target/py && . target/py/bin/activate
pip install --quiet --disable-pip-version-check grpcio-tools confluent-kafka
python -m grpc_tools.protoc -I proto --python_out=target/py --grpc_python_out=target/py \
    ottla/v1/common.proto ottla/v1/log.proto
for example in hello_kafka.py hello.py; do
    sed "s/:9092/:$port/" "tests/system/examples/$example" >"$work/$example"
done
python "$work/hello_kafka.py"
PYTHONPATH=target/py python "$work/hello.py" | tee "$work/python.out"
expect "hello from a Kafka client" "$work/python.out"
expect "hello from Python" "$work/python.out"

cd "$work"
cargo new --quiet --vcs none hello && cd hello
cargo add --quiet --git "file://$clone" ottla-client
cargo add --quiet tokio --features macros,rt-multi-thread
sed "s/:9092/:$port/" "$clone/tests/examples/hello.rs" >src/main.rs
cargo run --quiet | tee "$work/rust.out"
expect "hello from Python" "$work/rust.out"
expect "hello from Rust" "$work/rust.out"

# The client's examples read a topic with one partition. `cargo test --workspace` has built them.
cd "$clone"
"$ottla" topic delete orders >/dev/null
for topic in orders payments parcels shipments; do
    "$ottla" topic create "$topic" --partitions 1 >/dev/null
done
env -u CARGO_PROFILE_DEV_DEBUG CARGO_TARGET_DIR="$built" \
    cargo build --quiet --workspace --examples --locked

# example NAME TEXT: the program ends, and prints the text.
example() {
    timeout 20 "$built/debug/examples/$1" >"$work/$1.out"
    expect "$2" "$work/$1.out"
}

# until_stopped NAME TEXT [LAST]: the program prints the text. Then it is ended, or stopped by Ctrl-C
# if it prints a last text.
until_stopped() {
    : >"$work/$1.out"
    "$built/debug/examples/$1" >"$work/$1.out" &
    program=$!
    local deadline=$((SECONDS + 20))
    until grep -q "$2" "$work/$1.out"; do
        kill -0 $program 2>/dev/null && [ $SECONDS -lt $deadline ] || break
        sleep 0.05
    done
    expect "$2" "$work/$1.out"
    if [ $# -lt 3 ]; then
        kill $program
        wait $program || true
    else
        kill -INT $program
        wait $program
        expect "$3" "$work/$1.out"
    fi
    program=
}

example produce "partition 0 offset 2"
example consume "offset 2: honey"
example seek_to_time "tea"
example json 'Payment { customer: "Ada", cents: 1250 }'
example protobuf 'Parcel { to: "Ada", grams: 500 }'
example admin "topic readings"
until_stopped group "partition 0: honey"
until_stopped rebalance "reading orders-0 from offset 0" "before giving up"
until_stopped shutdown "copied to offset 2" "stopped"
echo "examples: ok"
