#!/usr/bin/env bash
# Measures every result of RESULTS.md on one binary, and keeps the logs in target/benches. It needs
# root and an idle machine; see README.md.
#
# It skips the steps that have passed on the same binary; see --help.
#
# MILENA_BIN       the binary to measure; the packaged one by default
# BASELINE         the previous release, built the same way; `transactions` and `queues` compare with it
# KARAPACE_PYTHON  a Python that has Karapace (docs/internals/testing.md); `registry` compares with it
# NAB              a checkout of the Numenta Anomaly Benchmark, which adds the step `numenta`
#
# Everything else comes from the package registries. Relative paths start at the root of the checkout.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=.ci/steps.sh
. .ci/steps.sh

logs=target/benches
[[ -x $MILENA_BIN || $* =~ --list|--help ]] ||
  { echo "there is no binary $MILENA_BIN; run cargo xtask dist, or set MILENA_BIN" >&2 && exit 2; }
export MILENA_BIN MILENA=$MILENA_BIN PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
export BENCH_PROGRAMS=${CARGO_TARGET_DIR:-target}/simulation BENCH_TOOLS=$PWD/$logs/tools
export MINIO=$BENCH_TOOLS/minio/bin/minio COMPARE=${CARGO_TARGET_DIR:-target}/release/compare
python=$BENCH_TOOLS/python/bin/python
compare=(benches/compare.sh "$logs")

install_tools() {
  .ci/system-tools librdkafka-dev linux-perf nats-server
  # shellcheck source=testing/interop/install.sh
  . testing/interop/install.sh
  fetch_jars testing/interop/kafka/pom.xml "$PWD/target/interop/kafka"
  fetch_jars testing/interop/coordination/pom.xml "$BENCH_TOOLS/zookeeper"
  install_confluent_kafka "$BENCH_TOOLS/python"
  [[ -x $MINIO ]] || micromamba create --yes --quiet --prefix "$BENCH_TOOLS/minio" \
    --channel conda-forge minio-server=2025.01.20
  # The build of the long tests, which .ci/search leaves behind.
  cargo build --workspace --profile simulation --features long,librdkafka --test golden \
    --bin={group,growth,nemesis,unusual}
  # That build leaves the load generator unoptimized.
  cargo build --release --workspace --features milena-benches/long --bin compare
  sync
}

# bench_together FILE ARGUMENT...: `together.sh --budgets-from FILE` sets the budgets afterwards.
bench_together() { benches/together.sh --no-check --json "$@"; }

bench_bare() {
  local cc=(cc -std=gnu23 -O2 -march=native)
  data=$(mktemp -d)
  trap 'rm -rf "$data"' EXIT
  "${cc[@]}" -pthread -o "$data/floor" benches/floor.c
  "${cc[@]}" -DMESSAGING -o "$data/messaging" benches/workloads/replicated_floor.c
  "$data/floor" "$data" 3 single single-16 java-1000 fetch commits heartbeats
  echo "OpenMessaging, CPU µs per record:"
  "$data/messaging" "$data" 5 20000 1000
}

# A wait above the limit is a result.
bench_long_requests() {
  local output
  output=$(python3 benches/long_requests.py "$MILENA" --size 5000) || true
  echo "$output"
  [[ $output == *"Not covered:"* ]]
}

bench_startup() {
  local broker
  for broker in milena milena milena kafka; do
    echo "== $broker"
    benches/restart.sh "$broker" 100 2
  done
  echo "== without fast writes"
  KAFKA_MILENA_LOG_FAST_WRITES_ENABLE=false benches/restart.sh milena 100 2
  echo "== 50,000 partitions"
  ulimit -n 4096
  benches/restart.sh milena 50000 0
}

bench_growth() {
  # shellcheck source=benches/brokers.sh
  . benches/brokers.sh
  configure milena
  start milena
  "$BENCH_PROGRAMS/growth" --bootstrap "$(address milena)" --pid "${pids[0]}" --partitions 1000
}

bench_groups() {
  local broker run
  # shellcheck source=benches/brokers.sh
  . benches/brokers.sh
  for broker in milena kafka; do
    echo "== $broker"
    configure "$broker"
    start "$broker"
    "$MILENA" topic create group --partitions 100 --bootstrap "$(address "$broker")"
    # The members of a run never leave, so each run has its own group.
    for run in 1 2 3; do
      "$BENCH_PROGRAMS/group" --bootstrap "$(address "$broker")" --group "fifty-$run"
    done
    stop
  done
}

# bench_disk_waits DIRECTORY
bench_disk_waits() {
  rm -rf "$1"
  # Status 1 is a missed goal, which is a result, or an exception before the first row.
  benches/disk_waits.sh --file-systems xfs --output "$1" || [[ $? == 1 && -f $1/results.md ]]
}

bench_coordination() {
  local bench=(python3 testing/interop/coordination/benchmark.py --binary "$MILENA")
  bench+=(--class-path "$BENCH_TOOLS/zookeeper/*")
  "${bench[@]}" speed --warm-up 3 60
  "${bench[@]}" pauses --freezes 2
  "${bench[@]}" scale --scale-kills 1
}

bench_numenta() {
  "$BENCH_PROGRAMS/unusual" "${NAB:?}/data" "$NAB/labels/combined_windows.json" --probation 0.15
}
export -f install_tools bench_{together,bare,long_requests,startup,growth,groups,disk_waits}
export -f bench_{coordination,numenta}

inputs build
step tools 3600 install_tools

# together STEP ARGUMENT...
together() { step "$1" 2400 bench_together "$logs/$1.json" "${@:2}"; }
# The rows of `together.sh` are divided, so that an interruption or a failure repeats only a part.
messaging=(messaging partitions topics backlog keyed)
clusters=(cores mixed teams neighbor balancer)
volume=(throughput transactions pause replay quiet producers)

# In the order of RESULTS.md.
inputs package
step comparison 1500 env TABLES=comparison "${compare[@]}"
together together-messaging "${messaging[@]}"
together together-clusters "${clusters[@]}"
together together-volume "${volume[@]}"
together together-others --except "${messaging[@]}" "${clusters[@]}" "${volume[@]}"
together together-10 --scale 10
step bare 300 bench_bare
# Apart from the runs above, because sampling slows a node.
together purposes --brokers milena --profile --time 0.5 \
  messaging wide single late-read trim mixed idle-groups commits tls zstd
step long-requests 900 bench_long_requests
# The row `keyed` of `together.sh` has the load of row A.
step workloads 1500 env TABLES=workloads ROWS=C,D,G SYSTEMS=milena,kafka "${compare[@]}"
# The budgets are those of a plain release build.
step counts 1200 benches/counts.sh --no-check
step serial-work 300 benches/serial_work.sh
step cluster 1200 env TABLES=cluster CLUSTER_LOADS=pipeline-100:5000 RUN_SECONDS=4 \
  MIN_WARM_UP=3,45 "${compare[@]}"
step cluster-tls 600 env TABLES=cluster-tls CLUSTER_LOADS=pipeline-100:5000 RUN_SECONDS=4 \
  MIN_WARM_UP=3 WITHOUT_KAFKA=1 "${compare[@]}"
step cluster-10000 900 env TABLES=cluster CLUSTER_LOADS=pipeline-10000:5000 RUN_SECONDS=4 \
  WITHOUT_KAFKA=1 "${compare[@]}"
step first-writes 600 python3 benches/first_writes.py "$MILENA"
step startup 1200 bench_startup
step dev 600 benches/dev.sh
step growth 600 bench_growth
step groups 600 bench_groups
step kills 900 "$BENCH_PROGRAMS/nemesis" run failover-times
step freezes 600 python3 benches/freezes.py "$MILENA" --freezes 40
step disk-waits 1800 bench_disk_waits "$logs/disk-waits"
step balancer 600 "$python" benches/balancer.py "$MILENA"
step transactions 600 benches/transactions.sh milena ${BASELINE:+baseline}
step queues 1200 benches/queues.sh cost members schedule http ${BASELINE:+--previous "$BASELINE"}
step queue-purposes 600 benches/queues.sh http --profile --seconds 4
step registry 900 testing/interop/registry/run benchmark "$MILENA" --part requests --part start \
  --schemas 100000
step validation 600 testing/interop/registry/run benchmark "$MILENA" --part validation
step tier-reads 600 env MIB=512 benches/tier.sh directory minio
step tier-readers 600 benches/tier.sh readers
step tier-latency 600 benches/tier.sh latency
step tier-restore 900 benches/tier.sh restore replace
step mirror-cost 900 benches/mirroring.sh cost --warm-up 50 --seconds 10
step mirror-distance 600 benches/mirroring.sh distance --seconds 6 --backlog 1200
step mirror-switch 600 benches/mirroring.sh switch
step coordination 1200 bench_coordination
# Last, because timeouts decide its results, and other work hardly changes them.
step partial-failures 2400 env NEMESIS_BIN="$BENCH_PROGRAMS/nemesis" benches/partial_failures.py

# These measure the checkout, so a new binary does not repeat them.
inputs benches/clients{,.sh} {client,protocol}/src foundation/{auth,base}/src
step client-builds 3600 benches/clients.sh build
step clients 900 benches/clients.sh measure
inputs benches/{recordings,src/unusual.rs} crates/runtime/src/telemetry/trend.rs
step anomalies 300 "$BENCH_PROGRAMS/unusual" benches/recordings benches/recordings/windows.json
[[ -z ${NAB-} ]] || step numenta 600 bench_numenta

main "$@"
