#!/usr/bin/env bash
# Starts Milena and Apache Kafka, and compares them with src/compare in about 65 minutes:
# 12 for one node, about 19 for each cluster and 15 for the workloads, on two cores.
#   benches/compare.sh [OUTPUT_DIRECTORY]
# It writes each table as .md, .svg and .json, by default to target/bench.
#   TABLES               comparison (one node), cluster and cluster-tls (three nodes), and
#                        workloads (rows A, C, D and G, without a chart); default: all
#   COMPARE              the program of src/compare; by default, Cargo builds it
#   WITHOUT_KAFKA        if set, only Milena is measured
#   LOADS, TIME_LIMIT    as --only and --time-limit, for comparison (default: 13m)
#   CLUSTER_LOADS        LOAD:RECORDS_PER_SECOND for each table of a cluster, with commas
#   CLUSTER_TIME_LIMIT   as --time-limit, for each of these (default: 10m)
#   MIN_WARM_UP          as --min-warm-up, for the first of these (default: 2,28)
#   ROUNDS, RUN_SECONDS, WARM_UP, SETUP_LIMIT    as --rounds, --seconds, --warm-up and so on
#   FLOOR_SECONDS        how long floor.c measures each workload (default: 1.5)
# The table workloads has ROUNDS, and these:
#   ROWS                 A, C, D and G, with commas (default: all)
#   SYSTEMS              milena, kafka and floor, with commas (default: all)
#   JVM_WARM_UP          seconds before row A (default: 100)
#   RATE                 records per second in row A, which both must keep (default: 2000)
#   WINDOW_SECONDS       how long row A is measured (default: 30)
#   AGE_SECONDS          how long row C waits before its first read (default: 35)
# See brokers.sh for more variables.
# It needs Java 25, Maven 3.10, OpenSSL, Python 3.15, GCC 16 and librdkafka-dev.
set -euo pipefail
if [[ $# -gt 1 || ${1:-} == -* ]]; then
    sed -n '2,/^set /s/^# \?//p' "$0"
    [[ $1 == --help || $1 == -h ]] || exit 2
    exit
fi
# shellcheck source=benches/brokers.sh
. "$(dirname "$0")/brokers.sh"
out=${1:-$root/target/bench}
all=large,medium,small,single,single-16,synced-16,synced-100,fetch,librdkafka,java,java-lz4,java-1000
brokers=(milena kafka) broker_names="Milena,Apache Kafka" min_warm_up=2,28
[[ -z ${WITHOUT_KAFKA:-} ]] || brokers=(milena) broker_names=Milena min_warm_up=1
status=0
command -v "$milena" >/dev/null ||
    { echo "there is no binary $milena; run cargo build --release, or set MILENA" >&2; exit 2; }
for name in RATE ROUNDS JVM_WARM_UP WINDOW_SECONDS AGE_SECONDS; do
    [[ ${!name:-} != *[!0-9]* ]] ||
        { echo "$name must be a whole number without a unit, not ${!name}" >&2; exit 2; }
done
mkdir -p "$out"

start_brokers() {
    local broker
    addresses=()
    for broker in "${brokers[@]}"; do
        echo "starting $broker" >&2
        configure "$broker"
        start "$broker"
        addresses+=("$(address "$broker")")
    done
    upgrade_features
}

# compare NAME OPTION...: compares the running brokers
compare() {
    "$COMPARE" "${addresses[@]}" --names "$broker_names" \
        --rounds "${ROUNDS:-3}" --seconds "${RUN_SECONDS:-2}" --warm-up "${WARM_UP:-15}" \
        --replicas "$nodes" "${@:2}" --column "Goal=$root/benches/goals.csv" \
        --progress --markdown "$out/$1.md" --chart "$out/$1.svg" --json >"$out/$1.json" || status=$?
    cat "$out/$1.md" || status=1
}

write_java_producer() {
    cat >"$data/java-producer" <<SCRIPT
#!/usr/bin/env bash
exec java -Xmx512m -XX:+UseG1GC -cp $(printf %q "$jars/*") \
    org.apache.kafka.tools.ProducerPerformance "\$@"
SCRIPT
    chmod +x "$data/java-producer"
}

compare_nodes() {
    local loads=${LOADS:-$all} names
    IFS=, read -ra names <<<"$loads"
    # If one of these fails, only its workload or its column is lost.
    cc -std=gnu23 -O2 -o "$data/librdkafka" "$root/benches/librdkafka.c" -lrdkafka || true
    cc -std=gnu23 -O2 -march=native -pthread -o "$data/floor" "$root/benches/floor.c" || true
    echo "comparison: measuring the kernel alone" >&2
    "$data/floor" "$data" "${FLOOR_SECONDS:-1.5}" "${names[@]}" >"$out/floor.csv" || status=$?
    write_java_producer
    start_brokers
    compare comparison --only "$loads" --time-limit "${TIME_LIMIT:-13m}" \
        --java-producer "$data/java-producer" --librdkafka "$data/librdkafka" \
        --column "Kernel alone=$out/floor.csv"
}

compare_clusters() {
    local run runs load rate first=${MIN_WARM_UP:-$min_warm_up}
    IFS=, read -ra runs <<<"${CLUSTER_LOADS:-pipeline-100:5000,pipeline-100:400,pipeline-10000:5000}"
    start_brokers
    for run in "${runs[@]}"; do
        IFS=: read -r load rate <<<"$run"
        RUN_SECONDS=${RUN_SECONDS:-8} WARM_UP=${WARM_UP:-2} compare "$1-$load-${rate:=5000}" \
            --only "$load" --rate "$rate" --min-warm-up "$first" \
            --setup-limit "${SETUP_LIMIT:-300}" --time-limit "${CLUSTER_TIME_LIMIT:-10m}"
        # Three JVMs need minutes to compile their code while they share a few cores, but only once.
        first=$(printf 1,%.0s "${brokers[@]}")
        first=${first%,}
    done
}

workloads() {
    PYTHONPATH=$root/benches python3 -B -m workloads "$@" --results "$out/workloads.json" \
        --milena "$milena" --jars "$jars" --data "$data"
}

# measure_rows ROWS SYSTEM...: a subshell, so that a broker that does not start ends only these rows
measure_rows() (
    trap 'stop; wipe' EXIT
    local system options=()
    for system in "${@:2}"; do
        if [[ $system == floor ]]; then
            options+=(--floor)
            continue
        fi
        echo "starting $system" >&2
        configure "$system"
        start "$system"
        [[ $system != milena ]] || upgrade_features || exit
        options+=(--cluster "$system,$(address "$system")$(printf ,%s "${pids[@]: -nodes}")")
    done
    workloads measure --rows "$1" "${options[@]}"
)

compare_workloads() {
    local rows=${ROWS:-A,C,D,G} system systems
    IFS=, read -ra systems <<<"${SYSTEMS:-$(printf %s, "${brokers[@]}")floor}"
    for system in "${systems[@]}"; do
        [[ $system =~ ^(milena|kafka|floor)$ ]] ||
            { echo "there is no system $system; use milena, kafka or floor" >&2; exit 2; }
    done
    [[ $rows =~ ^[ACDG](,[ACDG])*$ ]] || { echo "the rows are A, C, D and G, not $rows" >&2; exit 2; }
    [[ " ${systems[*]} " != *" floor "* ]] || cc -std=gnu23 -O2 -march=native -pthread \
        -o "$data/replicated_floor" "$root/benches/workloads/replicated_floor.c" || true
    fetch_jars
    [[ $rows != *A* && " ${systems[*]} " != *" kafka "* ]] ||
        compgen -G "$jars/kafka-tools-*.jar" >/dev/null ||
        { echo "$jars lacks Kafka's jars; Maven fills only a new KAFKA_JARS directory" >&2; exit 2; }
    rm -f "$out/workloads.json"
    # One cluster at a time, because even an idle one with 3,000 replicas would disturb the other.
    [[ $rows != *A* ]] || for system in "${systems[@]}"; do
        nodes=3 tls='' measure_rows A "$system" || status=1
    done
    [[ $rows == A ]] || nodes=1 tls='' measure_rows "${rows//A/}" "${systems[@]}" || status=1
    workloads print | tee "$out/workloads.md"
}

IFS=, read -ra tables <<<"${TABLES:-comparison,cluster,cluster-tls,workloads}"
if [[ -z ${COMPARE:-} && ${tables[*]} != workloads ]]; then
    # With --workspace, it reuses the crates of `cargo build --release`.
    (cd "$root" && cargo build --release --workspace --features milena-benches/long --bin compare)
    COMPARE=$(cd "$root" && realpath "${CARGO_TARGET_DIR:-target}/release/compare")
fi
for table in "${tables[@]}"; do
    case $table in
    comparison) compare_nodes ;;
    cluster) nodes=3 tls='' compare_clusters "$table" ;;
    cluster-tls) nodes=3 tls=1 compare_clusters "$table" ;;
    workloads) compare_workloads ;;
    *)
        echo "there is no table $table; use comparison, cluster, cluster-tls or workloads" >&2
        status=2
        continue
        ;;
    esac
    stop
    wipe
done
exit "$status"
