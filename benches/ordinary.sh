#!/usr/bin/env bash
# Runs a node under ordinary load, and prints each time its console finds a figure unusual: all of
# these are false alarms.
#   benches/ordinary.sh PROGRAM DIRECTORY SECONDS
# The load is a steady topic, one that rises and falls within 40 minutes, a job every seven minutes,
# and three groups, of which one is restarted every 13 minutes. Everything stays on loopback.
set -euo pipefail
# shellcheck source=testing/harness/launcher.sh
. "$(dirname "$0")/../testing/harness/launcher.sh"
milena=$1 data=$2 duration=$3
port=${PORT:-29892}
export MILENA_BOOTSTRAP=127.0.0.1:$port
console=http://127.0.0.1:$((port + 1))/console
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT

mkdir -p "$data"
launch_node "$data/log" --set "log.dirs=$data/node" --set "listeners=PLAINTEXT://127.0.0.1:$port" \
    --set "http.listeners=http://127.0.0.1:$((port + 1))" --log-level error
await_node "$data/log" $!
for topic in orders clicks jobs; do "$milena" topic create "$topic" --partitions 3 >/dev/null; done

# Their output goes nowhere, so that no pipe of the caller stays open when they are ended.
{
    while :; do seq 100; sleep 1; done | "$milena" topic produce orders &
    while :; do
        seq "$(awk -v at="$SECONDS" 'BEGIN { print int(60 + 50 * sin(at / 382)) }')"
        sleep 1
    done | "$milena" topic produce clicks &
    while :; do sleep 420; seq 20000 | "$milena" topic produce jobs; done &
    "$milena" topic consume orders --group billing &
    "$milena" topic consume jobs orders --group ledger &
} >/dev/null 2>&1

alarms=0 looks=0 restart_at=0
while [ "$SECONDS" -lt "$duration" ]; do
    if [ "$SECONDS" -ge "$restart_at" ]; then
        [ -z "${search:-}" ] || { kill "$search"; sleep 8; }
        "$milena" topic consume clicks --group search >/dev/null 2>&1 &
        search=$! restart_at=$((SECONDS + 780))
    fi
    sleep 10
    looks=$((looks + 1))
    if curl --silent "$console" | grep -o 'Anomalies on this node.*' | sed 's/<[^>]*>/ /g'; then
        alarms=$((alarms + 1))
    fi
done
echo "$alarms of $looks looks found something unusual"
