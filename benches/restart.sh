#!/usr/bin/env bash
# Measures start time, idle memory and CPU usage, and the time to serve again after kill -9.
#   benches/restart.sh milena|kafka PARTITIONS GIB
# Each start is in a new mount, as in a container, which needs root. See brokers.sh for the
# variables.
set -euo pipefail
broker=$1 partitions=$2 gib=$3
# shellcheck source=benches/brokers.sh
. "$(dirname "$0")/brokers.sh"

# shellcheck disable=SC2016 # The inner shell expands them.
node_wrapper=(unshare --mount sh -c 'mount --bind "$0" "$0" && exec "$@"' "$data")

timed_start() {
    local began=${EPOCHREALTIME/[.,]/}
    start "$broker"
    echo "$1: $(((${EPOCHREALTIME/[.,]/} - began) / 1000)) ms to the first acknowledged record"
}

cpu_seconds() {
    PYTHONPATH=$root/benches python3 -B -c 'import sys; from workloads.usage import cpu_seconds
print(cpu_seconds(map(int, sys.argv[1:])))' "${pids[@]}"
}

# Prints the memory after ten idle seconds, and the CPU usage in the last five.
print_usage() {
    local before
    sleep 5
    before=$(cpu_seconds)
    sleep 5
    for pid in "${pids[@]}"; do cat "/proc/$pid/status"; done |
        awk -v title="$1" -v before="$before" -v after="$(cpu_seconds)" '
            { kib[$1] += $2 }
            END { printf "%s: %d KiB resident, %d KiB anonymous, %.2f %% of a core\n",
                title, kib["VmRSS:"], kib["RssAnon:"], (after - before) / 5 * 100 }'
}

data_mib() { du -smc "$data/$broker"-*/ | awk 'END { print $1 }'; }

# A request creates at most 10,000 partitions.
create_topic() {
    local count action=create
    for count in $(seq 10000 10000 $((partitions - 1))) "$partitions"; do
        "$milena" topic "$action" milena-bench --bootstrap "$(address "$broker")" \
            --partitions "$count" --timeout 120 >/dev/null
        action=alter
    done
}

# Logs are created in the background, and a partition has no end offset until then.
await_logs() {
    local topic deadline=$((SECONDS + 600))
    until topic=$("$milena" topic describe milena-bench --bootstrap "$(address "$broker")" --json) &&
        (($(grep -oE '"end_offset": ?[0-9]' <<<"$topic" | wc -l) == partitions)); do
        ((SECONDS < deadline)) || { echo "the logs were not created in ten minutes" >&2; exit 1; }
        sleep 1
    done
}

# With a rate, it writes to all partitions in turn.
produce=("$milena" bench produce --bootstrap "$(address "$broker")" --json)

configure "$broker"
timed_start "empty directory"
[[ $broker != milena ]] || upgrade_features
print_usage "idle"
create_topic
await_logs
"${produce[@]}" --rate "$partitions" --seconds 1 >/dev/null
print_usage "idle with $partitions partitions"
while (($(data_mib) < gib * 1024)); do
    "${produce[@]}" --rate 1000000 --size 1000 --seconds 4 >/dev/null
done
"${produce[@]}" --rate 50000 --seconds 60 &>/dev/null &
pids+=($!)
sleep 3
stop
timed_start "after kill -9 with $(data_mib) MiB"
