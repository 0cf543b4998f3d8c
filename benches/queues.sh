#!/usr/bin/env bash
# Measures key order, delivery times and queues over HTTP, and prints one line for each result.
#   benches/queues.sh [PART...] [--previous BINARY] [--help | OPTION...]
#   restarts  the records that three clean restarts of a worker leave in a backoff
#   members   the rate of 32 members against one, with key order; needs Go
#   cost      CPU time per record with and without key order, beside Apache Kafka
#   schedule  the memory and lateness of scheduled records
#   lateness  how late retries and delayed records arrive, also after kill -9 of the leader
#   waiting   the memory of records in a backoff, and a restart with them
#   idle      the CPU time of blocked and waiting groups
#   http      receiving and acknowledging, beside NATS JetStream; needs Go and nats-server
# Variables:
#   MILENA      the binary (default: target/release/milena)
#   KAFKA_JARS  the directory of Apache Kafka's jars; Maven fills it if it does not exist
#   TMPDIR      where the data goes, up to 2 GB; it is deleted afterwards
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
milena=$(realpath "${MILENA:-$root/target/release/milena}")
jars=${KAFKA_JARS:-$root/target/interop/kafka} classes=$root/target/interop/queue-classes
# Milena would read it as one of its settings.
unset KAFKA_JARS

[[ -d $jars ]] || mvn --quiet --batch-mode dependency:copy-dependencies \
    --file "$root/testing/interop/kafka/pom.xml" "-DoutputDirectory=$jars"
javac -J-XX:TieredStopAtLevel=1 -proc:none -cp "$jars/*" -d "$classes" \
    "$root"/benches/queues/*.java
export CLASS_PATH_4_4="$classes:$jars/*" PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
export PYTHONPATH=$root/benches:$root/testing/interop:$root/testing/harness PATH=$PATH:/usr/sbin
exec python3 -m queues "$milena" "$@"
