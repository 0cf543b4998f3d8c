#!/usr/bin/env bash
# Measures `milena dev`, and prints one line for each result.
#   benches/dev.sh [PART...] [--runs N] [--jvm-runs N]
#   start   the times to start and to exit, with one node and with three
#   record  the time from the start to a new group's first record, with librdkafka
#   many    ports, memory and disk space of 50 clusters that start at once
#   spring  the same JUnit tests against Milena and Spring's embedded Kafka
# Variables:
#   MILENA  the binary (default: target/release/milena)
#   TOOLS   where the clients are installed (default: target/dev-bench)
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
milena=$(realpath "${MILENA:-$root/target/release/milena}")
tools=$(realpath -m "${TOOLS:-$root/target/dev-bench}")

[[ -d $tools/python ]] || python3 -m venv "$tools/python"
"$tools/python/bin/pip" install --quiet --disable-pip-version-check \
    --requirement "$root/testing/interop/fixtures/requirements.txt"
exec "$tools/python/bin/python" -u "$root/benches/dev/measure_dev.py" "$milena" "$tools" "$@"
