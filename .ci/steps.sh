# shellcheck shell=bash
# The steps of .ci/check, .ci/run and .ci/full, and the lanes in which they run beside each other.
. .ci/common.sh

# lane NAME COMMAND…: runs beside the other lanes, and ends with its first failure.
running=()
lane() {
    ("${@:2}" 2>&1 | sed -u "s/^/$1: /" | tee "$outcomes/$1.log") &
    running+=("$!:$1")
}

# spare_lane NAME COMMAND…: a lane that only needs CPU time, and takes what the others leave.
spare_lane() { lane "$1" at_lowest_priority "${@:2}"; }

at_lowest_priority() {
    renice -n 19 -p "$BASHPID" >/dev/null
    "$@"
}

# wait_for_lanes [PREFIX]: waits for the lanes whose names begin so. Repeats the end of each failed
# lane, which the output of the other lanes has buried.
wait_for_lanes() {
    local job failed=() others=()
    for job in "${running[@]}"; do
        if [[ ${job#*:} == "${1:-}"* ]]; then
            wait "${job%:*}" || failed+=("$outcomes/${job#*:}.log")
        else
            others+=("$job")
        fi
    done
    running=("${others[@]}")
    [ ${#failed[@]} -gt 0 ] || return 0
    step "failed lanes"
    tail --quiet --lines 80 "${failed[@]}"
    return 1
}

# No lane outlives a failed step.
trap 'wait_for_lanes || true; list_optional' EXIT

quick_lints() {
    step "formatting, scripts and clippy"
    cargo fmt --all --check
    .ci/lint
    cargo clippy --quiet --workspace --all-targets --locked --features ottla-client/benchmarks -- -D warnings
}

all_lints() {
    spare_lane operator cargo_operator clippy --quiet --all-targets -- -D warnings
    quick_lints
    cargo clippy --quiet -p ottla-log -p ottla-test-features --all-targets --features ottla-log/planted-bugs \
        --locked -- -D warnings
    step "dependencies and protocol files"
    if_possible advisories .ci/deny
    tests/compat/proto.sh
}

# What `cargo test --workspace` leaves out.
further_rust_tests() {
    step "tests that need root, and the examples of the released client"
    cargo test --workspace --locked --tests --quiet -- --ignored --exact \
        disks::a_disk_that_cannot_be_used_ends_the_server_with_one_clear_line \
        disks::a_disk_that_fills_up_refuses_producers_and_ends_nothing
    tests/compat/client_examples.sh
}

# build_optimised [PROGRAM…]: builds ottla and ottla-sim, or only the named ones, in target/ci.
build_optimised() {
    [ $# -gt 0 ] || set -- ottla ottla-sim
    cargo build --quiet --locked --profile ci -p ottla-cli -p ottla-sim "${@/#/--bin=}"
}

# Where the programs under test are.
programs=target/ci
system_lanes=4

# simulate COUNT
simulate() { "$programs/ottla-sim" run --from 1 --count "$1"; }

# prepare_system_tests MARKERS: installs programs, and downloads in a lane what these tests need. Without an archive
# of the released versions (tests/compat/README.md), it builds the latest.
prepare_system_tests() {
    step "programs that tests need"
    install_missing chromium promtool:prometheus ip:iproute2 strace zstd openssl lsof ps:procps \
        nc:netcat-openbsd jq curl systemctl:systemd mkfs.xfs:xfsprogs
    spare_lane downloads tests/system/run --prepare --quiet -m "$1"
}

# system_tests MARKERS [OPTION…]: these tests mostly wait for processes, so several lanes run at once. Each lane
# claims the next folder or module, and has a network of its own, so that clusters do not take each other's ports.
system_tests() {
    step "system tests"
    local run=(tests/system/run --ottla "$programs/ottla" --exitfirst "${@:2}")
    lane system-1 online_then_offline "($1) and not alone" "${run[@]}"
    for number in $(seq 2 "$system_lanes"); do
        lane "system-$number" offline "($1) and not alone" "${run[@]}"
    done
    wait_for_lanes system
}

offline() {
    mkdir -p "$outcomes/claims"
    unshare --net bash -c 'ip link set lo up && exec "$@"' - "${@:2}" -m "$1 and not online" --claims "$outcomes/claims"
}

online_then_offline() {
    mkdir -p "$outcomes/claims-online"
    "${@:2}" -m "$1 and online" --claims "$outcomes/claims-online"
    offline "$@"
}

# system_tests_alone MARKERS
system_tests_alone() {
    wait_for_lanes
    step "system tests that need the machine to themselves"
    tests/system/run --ottla "$programs/ottla" --exitfirst -m "($1) and alone"
}
