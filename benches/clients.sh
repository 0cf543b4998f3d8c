#!/usr/bin/env bash
# Measures the Rust client beside rdkafka and rskafka against one Apache Kafka, and prints a table.
#   benches/clients.sh                     both of the following
#   benches/clients.sh build [PROGRAM...]  builds from scratch, and keeps the CPU time
#   benches/clients.sh measure             runs the programs as they were built
# The programs are in benches/clients: milena, milena-plain, rdkafka and rskafka.
#   BUILDS       the directory of the builds (default: target/benches/clients)
#   LOADS        pairs of VALUE_BYTES:RECORDS (default: "100:3000000 1024:500000")
#   BATCH_BYTES  the size of a batch (default: 900000)
#   ROUNDS       the number of turns of each program after one to warm up (default: 3)
# See brokers.sh for more variables. MILENA only creates and deletes the topics.
set -euo pipefail
# shellcheck source=benches/brokers.sh
. "$(dirname "$0")/brokers.sh"
builds=${BUILDS:-$root/target/benches/clients}
read -ra loads <<<"${LOADS:-100:3000000 1024:500000}"
programs=(milena milena-plain rdkafka rskafka)
export LC_ALL=C TIMEFORMAT='%3U %3S'

# timed FILE COMMAND...: writes the command's user and system time to the file
timed() { { time "${@:2}" 2>&3; } 3>&2 2>"$1"; }

build() {
    local program manifest=$root/benches/clients/Cargo.toml
    cargo fetch --manifest-path "$manifest"
    mkdir -p "$builds"
    for program in "$@"; do
        rm -rf "${builds:?}/${program:?}"
        timed "$builds/$program.seconds" cargo build --release --manifest-path "$manifest" \
            --package "bench-$program" --target-dir "$builds/$program"
    done
}

# turn ROUND PROGRAM VALUE_BYTES RECORDS: fills a new topic and reads it
turn() {
    local topic=$2-$3-$1 kafka mode rate
    kafka=$(address kafka)
    "$milena" topic create "$topic" --partitions 1 --bootstrap "$kafka" >/dev/null
    for mode in produce consume; do
        rate=$(timed "$data/time" timeout 120 "$builds/$2/release/bench-$2" \
            "$mode" "$kafka" "$topic" "$4" "$3" "${BATCH_BYTES:-900000}")
        awk -v rate="$rate" -v records="$4" '{ print rate, ($1 + $2) * 1e6 / records }' \
            "$data/time" >"$data/result"
        echo "round $1, $2, $mode $3 B: records/s and CPU µs per record: $(<"$data/result")" >&2
        (($1 == 0)) || cat "$data/result" >>"$data/$2-$mode-$3"
    done
    "$milena" topic delete "$topic" --yes --bootstrap "$kafka" >/dev/null
}

# row LABEL FORMAT COLUMN LOAD: prints each program's median
row() {
    local program
    printf '| %s |' "$1"
    for program in "${programs[@]}"; do
        cut -d ' ' -f "$3" "$data/$program-$4" | sort -g |
            awk -v format=" $2 |" '{ all[NR] = $1 } END { printf format, all[int((NR + 1) / 2)] }'
    done
    echo
}

measure() {
    local round load turn program mode
    for program in "${programs[@]}"; do
        awk '{ print $1 + $2 }' "$builds/$program.seconds" >"$data/$program-build"
    done
    configure kafka
    start kafka
    for round in $(seq 0 "${ROUNDS:-3}"); do
        for load in "${loads[@]}"; do
            # Each round starts with another program.
            for turn in "${!programs[@]}"; do
                program=${programs[(round + turn) % ${#programs[@]}]}
                turn "$round" "$program" "${load%:*}" "${load#*:}"
            done
        done
    done
    printf '| |%s\n' "$(printf ' %s |' "${programs[@]}")"
    printf '| --- |%s\n' "$(printf ' --- |%.0s' "${programs[@]}")"
    row 'Clean release build, CPU s' %.0f 1 build
    for mode in produce consume; do
        for load in "${loads[@]%:*}"; do
            row "${mode^} $load B, records/s" %.0f 1 "$mode-$load"
            row "${mode^} $load B, CPU µs per record" %.2f 2 "$mode-$load"
        done
    done
}

case ${1:-} in
    '') build "${programs[@]}"; measure ;;
    build) (($# > 1)) || set -- build "${programs[@]}"; build "${@:2}" ;;
    measure) measure ;;
    *) echo "usage: $0 [build [PROGRAM...] | measure]" >&2 && exit 2 ;;
esac
