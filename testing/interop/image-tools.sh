#!/bin/bash
# Runs lines of health checks and setup scripts with the image's tools and with Apache Kafka's, and
# compares their output. Run it under `milena dev`, with MILENA_BIN and Kafka's jars in CLASSPATH.
set -euo pipefail
root=$(realpath "$(dirname "$0")/../..")
bin=$(mktemp -d)
trap 'jobs -p | xargs -r kill; rm -rf "$bin"' EXIT
ln -s "$MILENA_BIN" "$bin/milena"
PATH=$bin:$PATH
declare -A classes=(
  [topics]=TopicCommand [consumer-groups]=consumer.group.ConsumerGroupCommand
  [console-producer]=ConsoleProducer [console-consumer]=consumer.ConsoleConsumer
  [cluster]=ClusterTool [get-offsets]=GetOffsetShell [broker-api-versions]=BrokerApiVersionsCommand
)

ours() {
  ln -sf "$root/packaging/image/kafka-tool" "$bin/kafka-$1.sh"
  "kafka-$1.sh" "${@:2}" --bootstrap-server "$MILENA_BOOTSTRAP"
}

kafka() {
  java -XX:TieredStopAtLevel=1 "org.apache.kafka.tools.${classes[$1]}" "${@:2}" \
    --bootstrap-server "$MILENA_BOOTSTRAP" 2> /dev/null
}

# Kafka's order of rows and of settings is that of a hash table. The image's tools know neither the
# eligible leader replicas nor the APIs, and print no warnings to standard output.
normalize() {
  sed 's/Elr: N\/A/Elr: /g; /^WARN/d; /is deprecated/d
    /^\t[A-Za-z]*([0-9]*): /d; /Configs: /s/Configs: \|,/\n/g' |
    tr -s ' ' | sed 's/ $//' | sort
}

# same WHAT EXPECTED ACTUAL
same() {
  diff <(normalize <<< "$2") <(normalize <<< "$3") >&2 || { echo "failed: $1" && exit 1; }
  echo "ok: $1"
}

# [undo=COMMAND] compare TOOL ARGUMENT...
compare() {
  local expected actual
  expected=$(kafka "$@") || same "Kafka runs $*" 0 $?
  ${undo-} > /dev/null
  actual=$(ours "$@")
  same "$*" "$expected" "$actual"
}

records() { printf 'ann:tea\nbob:a:b\nann:\n'; }

compare cluster cluster-id
compare broker-api-versions
undo="milena topic delete orders" compare topics --create --topic orders --partitions 2
compare topics --create --if-not-exists --topic orders
milena topic create a.b a-b --partitions 1 > /dev/null
ours configs --alter --entity-type topics --entity-name orders \
  --add-config 'cleanup.policy=[compact,delete],retention.ms=86400000'
same "kafka-configs.sh sets a list" 1 "$(milena topic describe orders | grep -c compact,delete)"
same "kafka-configs.sh describes the topic's own settings" 2 \
  "$(ours configs --describe --topic orders | grep -c ' sensitive=false')"
keyed=(--property parse.key=true --property key.separator=:)
records | kafka console-producer --topic a.b "${keyed[@]}"
records | ours console-producer --topic a-b "${keyed[@]}"
same "parse.key" "$(milena topic consume a.b -eZf '%k|%s\n')" "$(milena topic consume a-b -eZf '%k|%s\n')"
records | ours console-producer --topic orders "${keyed[@]}"
echo unkeyed | ours console-producer --topic a-b
compare console-consumer --topic a-b --from-beginning --max-messages 4 --property print.key=true
compare console-consumer --topic a-b --partition 0 --offset 1 --max-messages 2 \
  --property=print.{timestamp,partition,offset}=true --property key.separator=%
compare console-consumer --topic a-b --from-beginning --max-messages 4 \
  --value-deserializer org.apache.kafka.common.serialization.StringDeserializer
same "--timeout-ms 0 ends" "" "$(ours console-consumer --topic a-b --timeout-ms 0)"
compare get-offsets --topic orders
compare topics --list
compare topics --list --topic 'a.*'
compare topics --describe
compare topics --describe --under-replicated-partitions
compare consumer-groups --reset-offsets --group idle --topic={orders,a-b} --to-earliest --execute
compare consumer-groups --reset-offsets --group idle --all-topics --to-latest
compare consumer-groups --reset-offsets --group idle --topic a-b:0 --shift-by 1 --dry-run
compare consumer-groups --reset-offsets --group idle --topic a-b --to-datetime 2020-01-01T00:00:00.000
milena topic consume a-b --group busy > /dev/null &
for _ in $(seq 300); do
  lag=$(ours consumer-groups --describe --group busy 2> /dev/null | awk '$1 == "busy" { print $6 }') || true
  [[ $lag != 0 ]] || break
  sleep 0.1
done
same "the lag is in column 6" 0 "$lag"
compare consumer-groups --list
compare consumer-groups --describe --group busy --group idle
compare consumer-groups --describe --group busy --members
compare consumer-groups --describe --group busy --state
undo="milena group seek idle --topic orders --to end" compare consumer-groups --delete --group idle
ours topics --delete --topic a.b
same "a dot in a name is no wildcard" a-b "$(ours topics --list --topic 'a.*')"
ours topics --delete --if-exists --topic '__.*'
same "a pattern deletes no internal topic" __consumer_offsets "$(ours topics --list --topic '__con.*')"
same "a missing topic fails" 1 "$(ours topics --describe --topic a.b 2> /dev/null || echo $?)"
