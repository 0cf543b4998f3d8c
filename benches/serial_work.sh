#!/bin/bash
# Counts what one node does serially per GiB: exclusive locks of its address space, and the CPU time
# of each kind of thread. Needs root, perf and jq. See brokers.sh for the variables, and:
#   CLIENT        the binary that sends the load (default: MILENA)
#   PARTITIONS    the number of busy partitions (default: 4)
#   BUFFER_BYTES  milena.log.write.buffer.bytes (default: 256 MiB)
set -euo pipefail
# shellcheck source=benches/brokers.sh
. "$(dirname "$0")/brokers.sh"
partitions=${PARTITIONS:-4}

# measure NAME ARGUMENT...: runs `milena bench`, with one sample per lock and per millisecond of CPU
measure() {
    perf record --quiet --no-buildid --output "$data/perf" --pid "${pids[0]}" \
        --event cpu-clock/period=1000000/ \
        --event mmap_lock:mmap_lock_start_locking --filter 'write == 1' -- \
        "${CLIENT:-$milena}" bench "${@:2}" --json --bootstrap "$(address milena)" >"$data/report"
    printf '\n%s, %s MB/s\n' "$1" "$(jq '.bytes_per_second / 1e6 | round' "$data/report")"
    printf '%-16s %8s %10s %11s %15s\n' name threads locks/GiB CPU-ms/GiB 'of the busiest'
    perf script --input "$data/perf" --fields comm,tid,event |
        awk -v gib="$(jq '.bytes / 1073741824' "$data/report")" '
            !seen[$1, $2]++ { threads[$1]++ }
            /mmap_lock/ { locks[$1]++ }
            /cpu-clock/ { cpu[$1]++; if (++own[$1, $2] > most[$1]) most[$1] = own[$1, $2] }
            END {
                for (name in threads) printf "%-16s %8d %10.0f %11.0f %15.0f\n", name,
                    threads[name], locks[name] / gib, cpu[name] / gib, most[name] / gib
            }' | sort
}

configure milena
echo "milena.log.write.buffer.bytes=${BUFFER_BYTES:-268435456}" >>"$data/milena-1.properties"
start milena
upgrade_features
produce=(produce --partitions "$partitions" --producers "$partitions" --prepared 8000 --seconds 3)
measure "Writes while the buffer grows" "${produce[@]}"
measure "Writes" "${produce[@]}"
# Records leave the write buffer within seven seconds.
sleep 8
measure "First late read" consume --once --unverified --seconds 60
