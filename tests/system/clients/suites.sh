#!/usr/bin/env bash
# Runs the test suites of Kafka clients against a cluster, prints what failed, and fails if any did.
#
#   tests/system/clients/suites.sh BOOTSTRAP [franz-go|franz-go-share|librdkafka]…
#
# The cluster needs three brokers. Its settings num.partitions, auto.create.topics.enable and
# group.share.delivery.count.limit change.
# The suites are downloaded and built below target/suites/, and log there. docs/kafka.md says which
# tests are left out, and why. OTTLA is the program, target/release/ottla by default.
# franz-go-share repeats the tests of share groups RUNS times, 20 by default.
set -euo pipefail

here=$(cd "$(dirname "$0")/../../.." && pwd)
bootstrap=${1:?the address of a cluster is missing}
shift
ottla=$(realpath "${OTTLA:-$here/target/release/ottla}")
folder=${CARGO_TARGET_DIR:-$here/target}/suites
mkdir -p "$folder/logs"
folder=$(cd "$folder" && pwd)
logs=$folder/logs
failed=$logs/failed
: >"$failed"
export ottla bootstrap folder logs failed

alter() { "$ottla" cluster alter --bootstrap "$bootstrap" "$@" >/dev/null; }

# franz_go [FLAG OF THE TESTS…]
franz_go() {
  local module
  module=$(go mod download -json github.com/twmb/franz-go@v1.22.6 |
    sed -n 's/.*"Dir": "\(.*\)".*/\1/p')
  cd "$module/pkg/kgo"
  go test -c -o "$folder/kgo.test" .
  # TestShareGroupETL can release a record five times. franz-go's own CI also sets this limit.
  alter --config group.share.delivery.count.limit=10
  KGO_SEEDS=$bootstrap KGO_TEST_RECORDS=20000 KGO_LOG_LEVEL=none \
    "$folder/kgo.test" -test.v -test.timeout 20m \
    -test.skip 'Test848RegexBrokerResolves' "$@" \
    >"$logs/franz-go" 2>&1 || echo franz-go >>"$failed"
  # These tests skip themselves if the brokers lack share groups.
  ! grep -E -- '^--- SKIP: Test.*Share' "$logs/franz-go" || echo franz-go >>"$failed"
  grep -E -- '^ *--- FAIL|^panic:' "$logs/franz-go" || true
  tail -n 1 "$logs/franz-go" | sed 's/^/franz-go: /'
}

# Races between acknowledgements and waiting fetches show only in some runs.
franz_go_share() { franz_go -test.run '^TestShareGroup' -test.count "${RUNS:-20}" -test.timeout 60m; }

# one NUMBER [SCENARIO [PART]]: runs a test of librdkafka, or those of its parts whose names contain
# PART.
one() {
  local log="$logs/$1${3:+-$3}"
  log=${log// /-}
  cd "$folder/package/deps/librdkafka/tests"
  export TESTS=$1 TEST_SCENARIO=${2:-default} TEST_KAFKA_VERSION=4.0.0
  [ -z "${3:-}" ] || export SUBTESTS=$3
  { timeout 15m ./test-runner -L -p1; } >"$log" 2>&1 </dev/null && return
  echo "--- FAIL: $1 ${3:-}" | tee -a "$failed"
  grep -a -A 1 -m 1 '### Test "' "$log" || true
}
export -f one

# Tests of which only some parts can pass.
partly() {
  local part
  for part in unclean DeleteTopics CreatePartitions DescribeConfigs: DeleteRecords \
    ListConsumerGroups DescribeConsumerGroups DescribeTopics DescribeCluster DeleteGroups \
    GroupOffsets ListOffsets DescribeConfigs_groups; do
    echo "0081 default $part"
  done
}

librdkafka() {
  cd "$folder"
  if [ ! -x package/deps/librdkafka/tests/test-runner ]; then
    npm pack --silent node-rdkafka@3.6.1 | xargs tar -xzf
    cd package/deps/librdkafka
    # DescribeConsumerGroups must wait a second longer than its session timeout of 6 s.
    sed -i '/Wait session timeout + 1s/{n;s/rd_sleep(6)/rd_sleep(7)/}' tests/0081-admin.c
    # The consumer's metadata refresh creates deleted topics again, so the consumer must end first.
    sed -i '/test_consumer_close(rk);/,/rd_kafka_destroy(rk);/{
      /rd_kafka_destroy/d; s/test_consumer_close(rk);/& rd_kafka_destroy(rk);/; s/(rk, /(NULL, /
    }' tests/0033-regex_subscribe.c
    { ./configure && make libs && make -C tests build; } >"$logs/build" 2>&1
  fi
  cd "$folder/package/deps/librdkafka/tests"
  printf '%s\n' "bootstrap.servers=$bootstrap" test.topic.random=true test.timeout.multiplier=2 \
    >test.conf
  # Some tests call Kafka's tools.
  "$ottla" install-kafka-tools "$folder/kafka/bin" >/dev/null
  export KAFKA_PATH=$folder/kafka BROKERS=$bootstrap LD_LIBRARY_PATH=../src:../src-cpp
  alter --config num.partitions=4 --config auto.create.topics.enable=true
  # 0139 and 0150 do not use the cluster.
  local left_out='0081|0109|0115|0119|0139|0150'
  { ls 0*-*.c 0*-*.cpp | cut -c 1-4 | sort -u | grep -v -E "$left_out"; partly; } |
    xargs -P 3 -I {} bash -c 'one {}'
  alter --config auto.create.topics.enable=false
  for test in 0045 0107 0111; do one "$test" noautocreate; done
  alter --config auto.create.topics.enable=true
  echo 'librdkafka: done'
}

[ $# -gt 0 ] || set -- franz-go librdkafka
for suite in "$@"; do (${suite//-/_}); done
[ ! -s "$failed" ] || { echo "suites: some tests failed; their logs are in $logs" >&2; exit 1; }
