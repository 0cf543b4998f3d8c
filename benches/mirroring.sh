#!/usr/bin/env bash
# Measures mirroring, and prints one line for each result.
#   benches/mirroring.sh [PART...] [--help | OPTION...]
#   cost      CPU time and lag at 100 MB/s, beside MirrorMaker 2
#   distance  throughput with a round trip of 80 ms; needs /dev/net/tun
#   switch    how long `promote` stops writers, and how long `failover` takes
#   offsets   how long a group's offset takes to arrive
# Variables:
#   MILENA      the binary (default: target/release/milena)
#   KAFKA_JARS  the directory of Apache Kafka's jars; Maven fills it if it does not exist
#   MM2_JARS    the same for MirrorMaker 2
#   TMPDIR      where the data goes, up to 20 GB; it is deleted afterwards
# Everything runs in a network namespace with no route out.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
milena=$(realpath "${MILENA:-$root/target/release/milena}")
jars=${KAFKA_JARS:-$root/target/interop/kafka} mm2=${MM2_JARS:-$root/target/interop/mirror-maker}
# Milena would read it as one of its settings.
unset KAFKA_JARS

# fetch_jars POM DIRECTORY
fetch_jars() {
    [[ -d $2 ]] || mvn --quiet --batch-mode dependency:copy-dependencies \
        --file "$root/$1" "-DoutputDirectory=$2"
}

fetch_jars testing/interop/kafka/pom.xml "$jars"
fetch_jars benches/mirroring/pom.xml "$mm2"
export CLASS_PATH_4_4="$jars/*" CLASS_PATH_MM2="$mm2/*" PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
export PYTHONPATH=$root/benches:$root/testing/interop:$root/testing/harness
ulimit -n "$(ulimit -Hn)"
user=()
if ((EUID != 0)); then user=(--map-current-user --keep-caps); fi
exec unshare --net "${user[@]}" sh -c 'ip link set lo up && exec "$@"' - \
    python3 -m mirroring "$milena" "$@"
