# shellcheck shell=bash disable=SC2154
# The parts of tier.sh that read remote records.

# With the default size, the cache would serve a part of a topic that is read in a loop.
small_cache=milena.tier.cache.bytes=$((32 << 20))

# consume milena|kafka PID SECONDS OPTION...: reads the topic in a loop, and prints the report
consume() {
    "$milena" bench consume --bootstrap "$(address "$1")" --topic remote --pid "$2" \
        --seconds "$3" --json "${@:4}"
}

# print_reads TITLE FILE
print_reads() {
    echo "$1: $(summary "$2" .broker.cpu_seconds_per_gib) CPU-s/GiB," \
        "$(summary "$2" '.bytes_per_second / 1e6') MB/s"
}

# print_gets FILE BEFORE: each MiB takes a GET, so fewer would mean that the cache has served it
print_gets() {
    echo "GETs per GiB: $(((($(requests get) - $2) << 30) / $(values "$1" .bytes | jq add)))"
}

# Creates the topic that `consume` reads.
prepare_remote() {
    create_topic "$1" remote "${2:-1}" true
    fill "$1" remote "$mib"
    offload "$1" remote
}

start_tiered_kafka() {
    mkdir -p "$data/kafka-store"
    configure kafka
    append_settings kafka "${frequent_tasks[@]}" "rsm.config.dir=$data/kafka-store" \
        remote.log.storage.system.enable=true remote.log.metadata.manager.listener.name=PLAINTEXT \
        remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage \
        rlmm.config.remote.log.metadata.topic.{replication.factor,min.isr,num.partitions}=1
    start kafka
}

measure_directory() {
    local warm_up=${WARM_UP:-20} gets
    start_store directory
    start_tiered "${frequent_tasks[@]}" "$small_cache"
    prepare_remote milena
    if ((warm_up > 0)); then
        start_tiered_kafka
        prepare_remote kafka
        consume kafka "${pids[1]}" "$warm_up" >/dev/null
    fi
    consume milena "${pids[0]}" "$run_seconds" >/dev/null
    gets=$(requests get)
    for _ in $(seq "$rounds"); do
        consume milena "${pids[0]}" "$run_seconds" >>"$data/milena.json"
        ((warm_up == 0)) || consume kafka "${pids[1]}" "$run_seconds" >>"$data/kafka.json"
    done
    print_reads "remote reads from a directory" milena.json
    print_gets milena.json "$gets"
    ((warm_up > 0)) || return 0
    print_reads "remote reads from a directory, Apache Kafka" kafka.json
    echo "Kafka's CPU time divided by Milena's: $(ratio \
        "$(median kafka.json .broker.cpu_seconds_per_gib)" \
        "$(median milena.json .broker.cpu_seconds_per_gib)")"
}

measure_minio() {
    local before first gets
    start_store minio
    start_tiered
    create_topic milena remote 1 true
    # The first object comes with the writes that a new node and a new leader send once.
    fill milena remote 64
    await "the first upload" has_caught_up remote
    before=$("$milena" tier status --json) first=$records
    fill milena remote $((mib - 64))
    records=$((records + first))
    await "the uploads" has_caught_up remote
    "$milena" tier status --json | jq --raw-output --argjson before "$before" '
        (.topics.remote.remote_bytes - $before.topics.remote.remote_bytes) as $bytes
        | "PUTs per GiB: \((.requests.put - $before.requests.put) * pow(2; 30) / $bytes | round)"'

    stop
    append_settings milena "${frequent_tasks[@]}" "$small_cache"
    start milena
    offload milena remote
    consume milena "${pids[0]}" "$run_seconds" >/dev/null
    gets=$(requests get)
    for _ in $(seq "$rounds"); do consume milena "${pids[0]}" "$run_seconds"; done >"$data/near.json"
    print_reads "remote reads from MinIO" near.json
    print_gets near.json "$gets"

    python3 "$root/benches/tier/delay.py" "$relay_port" "$minio_port" 50 &
    store_pids+=($!)
    await "the relay" is_listening "$relay_port"
    sed -i "/^$small_cache/d" "$data/milena-1.properties"
    append_settings milena "milena.tier.url=$(minio_url "$relay_port")"
    for _ in $(seq "$rounds"); do
        # Each round starts without cached blocks and open connections.
        stop
        start milena
        consume milena "${pids[0]}" 60 --once >>"$data/far.json"
    done
    print_reads "one consumer, with 50 ms added to each request" far.json
    expect_equal "records read" "$records" "$(median far.json .count)"
}

measure_readers() {
    local readers=${READERS:-1000} idle peak=0 reading anonymous
    start_store minio
    start_tiered "${frequent_tasks[@]}"
    prepare_remote milena "$readers"
    stop
    start milena
    idle=$(memory_kib RssAnon)
    consume milena "${pids[0]}" 120 --once --consumers "$readers" >"$data/readers.json" &
    reading=$!
    while kill -0 "$reading" 2>/dev/null; do
        anonymous=$(memory_kib RssAnon)
        peak=$((anonymous > peak ? anonymous : peak))
        sleep 0.1
    done
    wait "$reading"
    print_reads "$readers consumers of their own partitions, from MinIO" readers.json
    print_gets readers.json 0
    echo "their memory: $((idle >> 10)) MiB anonymous before, $((peak >> 10)) MiB at most;" \
        "$(($(memory_kib VmHWM) >> 10)) MiB resident at most"
    expect_equal "records read" "$records" "$(median readers.json .count)"
}
