#!/usr/bin/env bash
# Starts Milena and Apache Kafka, and compares them with `milena bench compare` in about ten minutes.
#   benches/compare.sh [OUTPUT_DIRECTORY]
# It writes comparison.md, comparison.svg and comparison.json, by default to target/bench.
#   LOADS, ROUNDS, RUN_SECONDS, TIME_LIMIT  as --only, --rounds, --seconds and --time-limit
# See brokers.sh for more variables. It needs Java, Maven, a C compiler and librdkafka-dev.
set -euo pipefail
# shellcheck source=benches/brokers.sh
. "$(dirname "$0")/brokers.sh"
out=${1:-$root/target/bench}
all=large,medium,small,single,single-16,synced-16,synced-100,fetch,librdkafka,java,java-lz4,java-1000
mkdir -p "$out"

# If this fails, only the librdkafka workload is lost.
cc -O2 -o "$data/librdkafka" "$root/benches/librdkafka.c" -lrdkafka || true
cat >"$data/kafka-producer-perf-test.sh" <<SCRIPT
#!/usr/bin/env bash
exec java -Xmx512m -XX:+UseG1GC -cp $(printf %q "$jars/*") \
    org.apache.kafka.tools.ProducerPerformance "\$@"
SCRIPT
chmod +x "$data/kafka-producer-perf-test.sh"

for broker in milena kafka; do
    echo "starting $broker" >&2
    configure "$broker"
    start "$broker"
done
status=0
"$milena" bench compare "$(address milena)" "$(address kafka)" --names "Milena,Apache Kafka" \
    --only "${LOADS:-$all}" --rounds "${ROUNDS:-3}" --seconds "${RUN_SECONDS:-2}" \
    --time-limit "${TIME_LIMIT:-630}" --replicas "$nodes" \
    --java-producer "$data/kafka-producer-perf-test.sh" --librdkafka "$data/librdkafka" \
    --progress --markdown "$out/comparison.md" --chart "$out/comparison.svg" \
    --json >"$out/comparison.json" || status=$?
cat "$out/comparison.md"
exit "$status"
