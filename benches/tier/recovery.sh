# shellcheck shell=bash disable=SC2034,SC2154
# The parts of tier.sh that lose disks.

# numbered PARTITIONS EACH: prints records for `topic produce --input json`
numbered() {
    awk -v partitions="$1" -v each="$2" 'BEGIN {
        for (n = 0; n < partitions * each; n++)
            printf "{\"partition\":%d,\"payload\":\"%0100d\"}\n", n % partitions, n
    }'
}

dump_orders() {
    "$milena" topic consume orders --offset beginning --exit --timeout 120 --format '%p %o %s\n' |
        sort
}

has_manifests() { (($(requests put 2>/dev/null) >= $1)); }

# restore_once STORE PARTITIONS INTERVAL_SECONDS
restore_once() {
    local began prepared started read written
    start_store "$1"
    start_tiered "milena.tier.upload.interval.ms=$(($3 * 1000))"
    create_topic milena orders "$2" true
    await "the manifests" has_manifests "$2"
    # All partitions are written at the same time, which is the hardest case for the interval.
    numbered "$2" 10 | "$milena" topic produce orders --input json --timeout 120 2>"$data/probe"
    sleep "$3" &
    dump_orders >"$data/before"
    wait $!
    stop
    rm -rf "$data/milena-1"

    began=$(now_ms)
    "$milena" restore "$url" --log-dir "$data/milena-1" --fence-old-cluster >/dev/null
    prepared=$(now_ms)
    start milena
    started=$(now_ms)
    dump_orders >"$data/after"
    read=$(now_ms)
    numbered "$2" 1 | "$milena" topic produce orders --input json --timeout 120 2>"$data/probe"
    written=$(now_ms)
    echo "restore of $2 partitions from $1: $((written - began)) ms; of these" \
        "$((prepared - began)) for the command, $((started - prepared)) for the start," \
        "$((read - started)) to read all records, $((written - read)) to write to all partitions"
    echo "its node: $(requests get) GET, $(requests put) PUT, $(requests list) LIST," \
        "$(($(memory_kib RssAnon) >> 10)) MiB anonymous"
    local lost
    lost=$(comm -23 "$data/before" "$data/after" | wc -l)
    echo "lost: $lost of $(wc -l <"$data/before") records, all $3 s old, with an interval of $3 s"
    expect_equal "records written" $(($2 * 10)) "$(wc -l <"$data/before")"
    expect_equal "lost or changed records" 0 "$lost"
}

measure_restore() {
    local run store partitions interval
    for run in ${RESTORES:-minio:1000:10 directory:1000:10 directory:10000:30}; do
        IFS=: read -r store partitions interval <<<"$run"
        restore_once "$store" "$partitions" "$interval"
        clean_up
    done
}

# has_in_sync COUNT: whether every partition has this many in-sync replicas
has_in_sync() {
    "$milena" topic describe orders --json --timeout 1 2>/dev/null |
        jq -e --argjson count "$1" '[.. | .isr? | arrays | length] | unique == [$count]' >/dev/null
}

# start_node NUMBER
start_node() {
    local file=$data/milena-$1.properties
    launch_node "$file.log" --config "$file" --set http.listeners=
    pids[$1 - 1]=$!
}

has_brokers() { "$milena" cluster info --json | jq -e ".brokers | length == $1" >/dev/null; }

# print_copy TITLE BEGAN NODE
print_copy() {
    echo "$1: $(($(now_ms) - $2)) ms," \
        "$(du -smc "$data/milena-$3"/orders-* | awk 'END { print $1 }') MiB allocated on its disk"
}

# replace_once IS_TIERED
replace_once() {
    local nodes=3 began title="$((mib / 2)) MiB in 12 partitions, tiered: $1"
    start_store minio
    start_tiered milena.tier.upload.interval.ms=2000 follower.fetch.last.tiered.offset.enable=true
    await "the brokers" has_brokers 3
    create_topic milena orders 12 "$1"
    # A replica skips records only if local retention is the shorter one.
    "$milena" topic alter orders --bootstrap "$(address milena)" \
        --set local.retention.ms=86400000 >/dev/null
    fill milena orders $((mib / 2))
    [[ $1 == false ]] || await "the uploads" lags_less_than 1 orders
    kill -KILL "${pids[2]}"
    wait "${pids[2]}" 2>/dev/null || true
    rm -rf "$data/milena-3"
    await "the failover" has_in_sync 2
    began=$(now_ms)
    start_node 3
    await "the replaced broker" has_in_sync 3
    print_copy "replace a broker, $title" "$began" 3

    sed "s/^process.roles=.*/process.roles=broker/; s/^node.id=.*/node.id=4/
         s|^listeners=.*|listeners=PLAINTEXT://127.0.0.1:$((first_port[milena] + 4))|
         s|^log.dirs=.*|log.dirs=$data/milena-4|" \
        "$data/milena-3.properties" >"$data/milena-4.properties"
    began=$(now_ms)
    start_node 4
    await "the new broker" has_brokers 4
    "$milena" topic alter orders --replicas 4 >/dev/null 2>&1
    await "the new replicas" has_in_sync 4
    print_copy "add a broker, $title" "$began" 4
}

measure_replace() {
    replace_once true
    clean_up
    replace_once false
}
