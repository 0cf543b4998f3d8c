#!/usr/bin/env bash
# Measures transactions with Apache Kafka's Java producer: their rate, and the latency of a commit.
#   benches/transactions.sh [milena] [baseline] [kafka]
# The clusters run side by side and take turns, so that all meet the same machine.
#   BASELINE     the binary of `baseline`, such as an earlier release
#   VERSIONS     the levels of transaction.version (default: "2 1"); librdkafka always works as at 1
#   PRODUCERS    the numbers of producers (default: "16 1")
#   ROUNDS       the number of turns of each cluster (default: 5), of two seconds each
# See brokers.sh for more variables. It needs 60 free ports.
set -euo pipefail
# shellcheck source=benches/brokers.sh
. "$(dirname "$0")/brokers.sh"
first_port[baseline]=$((first_port[kafka] + 20))
(($#)) || set -- milena kafka
fetch_jars
current=$milena clusters=()
for cluster in "$@"; do
    [[ $cluster == baseline ]] && milena=${BASELINE:?} || milena=$current
    configure "$cluster"
    start "$cluster"
    clusters+=("$cluster=$(address "$cluster")")
done
java -cp "$jars/*" "$root/benches/Transactions.java" "$nodes" "${clusters[@]}" 2>"$data/errors" ||
    { cat "$data/errors" >&2 && exit 1; }
