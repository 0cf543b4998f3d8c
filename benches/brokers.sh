# shellcheck shell=bash
# Starts and stops brokers on loopback for the other scripts, which source this file.
#   MILENA      the binary (default: target/release/milena)
#   KAFKA_JARS  the directory of Apache Kafka's jars; Maven fills it if it does not exist
#   NODES       the number of nodes in each cluster (default: 1)
#   TLS         if set, clients and replication use TLS
#   PORT        the first of 40 free ports (default: 29000)
#   TMPDIR      where the data goes; it is deleted afterwards

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=testing/harness/launcher.sh
. "$root/testing/harness/launcher.sh"
milena=${MILENA:-$root/target/release/milena}
jars=${KAFKA_JARS:-$root/target/interop/kafka}
# Milena would read it as one of its settings.
unset KAFKA_JARS
nodes=${NODES:-1}
tls=${TLS:-}
declare -A first_port=([milena]=${PORT:-29000} [kafka]=$((${PORT:-29000} + 20)))
data=$(mktemp -d)
pids=()
trap 'stop; rm -rf "$data"' EXIT
# Kafka keeps a file open for each replica.
ulimit -n "$(ulimit -Hn)"

address() { echo "127.0.0.1:$((first_port[$1] + 1))"; }

# Creates one self-signed certificate for all nodes, and the clients' settings.
create_certificate() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench \
        -addext subjectAltName=IP:127.0.0.1 -keyout "$data/key.pem" -out "$data/ca.pem" 2>/dev/null
    cat "$data/key.pem" "$data/ca.pem" >"$data/node.pem"
    printf '%s\n' security.protocol=SSL "ssl.truststore.location=$data/ca.pem" >"$data/tls-client"
}

fetch_jars() {
    [[ -d $jars ]] || mvn --quiet --batch-mode dependency:copy-dependencies \
        --file "$root/testing/interop/kafka/pom.xml" "-DoutputDirectory=$jars"
}

# configure milena|kafka: writes the settings of each node, which are the same for both brokers
configure() {
    local port=${first_port[$1]} node voters='' listener=PLAINTEXT
    echo security.protocol=PLAINTEXT >"$data/client"
    if [[ -n $tls ]]; then
        listener=SSL
        [[ -f $data/node.pem ]] || create_certificate
        cp "$data/tls-client" "$data/client"
    fi
    export MILENA_COMMAND_CONFIG=$data/client
    for node in $(seq "$nodes"); do voters+=,$node@127.0.0.1:$((port + 10 + node)); done
    [[ $1 != kafka ]] || fetch_jars
    for node in $(seq "$nodes"); do
        local file=$data/$1-$node.properties
        cat >"$file" <<SETTINGS
process.roles=broker,controller
node.id=$node
controller.quorum.voters=${voters#,}
listeners=$listener://127.0.0.1:$((port + node)),CONTROLLER://127.0.0.1:$((port + 10 + node))
controller.listener.names=CONTROLLER
inter.broker.listener.name=$listener
listener.security.protocol.map=$listener:$listener,CONTROLLER:PLAINTEXT
log.dirs=$data/$1-$node
min.insync.replicas=$((nodes / 2 + 1))
offsets.topic.replication.factor=$nodes
transaction.state.log.replication.factor=$nodes
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=$nodes
share.coordinator.state.topic.min.isr=1
# Delete the topics of earlier runs at once.
log.initial.task.delay.ms=1000
log.segment.delete.delay.ms=1
SETTINGS
        [[ -z $tls ]] || printf 'ssl.%s\n' keystore.type=PEM "keystore.location=$data/node.pem" \
            truststore.type=PEM "truststore.location=$data/ca.pem" >>"$file"
        [[ $1 != kafka ]] || java -cp "$jars/*" kafka.tools.StorageTool format \
            --cluster-id 4L6g3nShT-eMCtK--X86sw --config "$file" >/dev/null
    done
}

# start milena|kafka: starts the nodes, and waits until they have acknowledged a record
start() {
    local file
    for file in "$data/$1"-*.properties; do
        if [[ $1 == kafka ]]; then
            # The options of kafka-server-start.sh.
            "${node_wrapper[@]}" java -Xms1g -Xmx1g \
                -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:MaxInlineLevel=15 \
                -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent \
                -cp "$jars/*" kafka.Kafka "$file" >"$file.log" 2>&1 &
        else
            launch_node "$file.log" --config "$file" --set http.listeners=
        fi
        pids+=($!)
    done
    local deadline=$((SECONDS + 120))
    until echo | "$milena" topic produce first --bootstrap "$(address "$1")" &>"$data/probe"; do
        if ((SECONDS > deadline)) || ! kill -0 "${pids[-1]}"; then
            tail -n 5 "$data/probe" "$data/$1"-*.log >&2
            exit 1
        fi
        sleep 0.005
    done
}

# Enables everything that waits for a feature level. Milena must be running.
upgrade_features() {
    "$milena" cluster features upgrade --all --bootstrap "$(address milena)" >/dev/null
}

# Deletes the data and the settings of all nodes, which must be stopped.
wipe() { rm -rf "${data:?}"/{milena,kafka}-[0-9]*; }

# Kills all nodes without a shutdown.
stop() {
    kill -9 "${pids[@]}" 2>/dev/null || true
    wait "${pids[@]}" 2>/dev/null || true
    pids=()
}
