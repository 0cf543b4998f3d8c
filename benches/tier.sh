#!/usr/bin/env bash
# Measures tiered storage, and prints one line for each result.
#   benches/tier.sh [PART...]
#   directory  remote reads from a directory, beside Apache Kafka with the plug-in of its tests
#   minio      remote reads from MinIO, also with 50 ms added to each request; PUTs per GiB
#   readers    memory with 1,000 consumers of remote records
#   latency    produce latency during uploads and outages
#   restore    the time until a cluster without disks serves again, and what it has lost
#   replace    the time to replace a broker and to add one
#   off        start time, idle memory and throughput without tiered topics
# Variables, in addition to those of brokers.sh:
#   MINIO                the server (default: the one that `cargo xtask interop tier` installs)
#   MIB                  the size of the topics, at least 256 (default: 1024)
#   ROUNDS, RUN_SECONDS  the number and duration of the runs behind each median (default: 3 and 2)
#   WARM_UP              how long Kafka is warmed up, in seconds (default: 20; 0 leaves Kafka out)
#   READERS              the consumers of `readers` (default: 1000)
#   RESTORES             STORE:PARTITIONS:INTERVAL_SECONDS for each run of `restore`
#   BASELINE             another binary, which `off` compares with
# It needs jq and Python, and Java and Maven for Kafka.
set -euo pipefail
shopt -s inherit_errexit
# shellcheck source=benches/brokers.sh
. "$(dirname "$0")/brokers.sh"
mib=${MIB:-1024} rounds=${ROUNDS:-3} run_seconds=${RUN_SECONDS:-2} status=0
# shellcheck source=benches/tier/stores.sh
. "$root/benches/tier/stores.sh"
# shellcheck source=benches/tier/reads.sh
. "$root/benches/tier/reads.sh"
# shellcheck source=benches/tier/writes.sh
. "$root/benches/tier/writes.sh"
# shellcheck source=benches/tier/recovery.sh
. "$root/benches/tier/recovery.sh"

(($#)) || set -- directory minio readers latency restore replace off
for part in "$@"; do
    if ! declare -F "measure_$part" >/dev/null; then
        echo "there is no part $part; the head of $0 lists them" >&2
        exit 2
    fi
    "measure_$part"
    clean_up
done
exit "$status"
