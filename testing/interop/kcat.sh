#!/usr/bin/env bash
# kcat (librdkafka) against a fresh broker on a port: produce, consume, list, every codec, kill -9.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=testing/harness/launcher.sh
. testing/harness/launcher.sh

port=${1:?usage: kcat.sh PORT}
milena=${MILENA_BIN:-target/release/milena}
[ -x "$milena" ] || { echo "build first: cargo build --release -p milena" >&2; exit 1; }
work=$(mktemp -d)
broker=""
cleanup() {
    [ -n "$broker" ] && kill -9 "$broker" 2>/dev/null || true
    rm -rf "$work"
}
trap cleanup EXIT

start() { # sets broker and server
    launch_node "$work/log" --set "log.dirs=$work/data" --set http.listeners= \
        --set "listeners=PLAINTEXT://127.0.0.1:$port"
    broker=$!
    await_node "$work/log" "$broker"
    server=$(sed -n 's#.*PLAINTEXT://\(127.0.0.1:[0-9]*\).*#\1#p' "$work/log" | tail -n 1)
}

passed=0
check() { # check NAME EXPECTED ACTUAL
    if [ "$2" != "$3" ]; then
        printf 'failed: %s\nexpected: %s\nactual:   %s\n' "$1" "$2" "$3" >&2
        exit 1
    fi
    passed=$((passed + 1))
    echo "ok: $1"
}

start
echo 'k:v' | kcat -b "$server" -t one -P -K: -H name=value
check "key, value and header come back" "k v name=value 0" \
    "$(kcat -b "$server" -t one -C -e -q -f '%k %s %h %o\n')"
check "the topic is listed" "1" "$(kcat -b "$server" -L | grep -c 'topic "one" with 1 partitions')"
check "the end offset is found" "1" "$(kcat -b "$server" -Q -t one:0:-1 | grep -o '[0-9]*$')"
want=$(seq 1 20000 | md5sum)
for codec in none gzip snappy lz4 zstd; do
    seq 1 20000 | kcat -b "$server" -t "codec-$codec" -P -z "$codec"
    check "20,000 records through $codec" "$want" \
        "$(kcat -b "$server" -t "codec-$codec" -C -e -q | md5sum)"
done
seq 1 20000 | kcat -b "$server" -t acked -P -X acks=all -X enable.idempotence=true
kill -9 "$broker"
wait "$broker" 2>/dev/null || true
start
check "acknowledged records survive kill -9" "$want" \
    "$(kcat -b "$server" -t acked -C -e -q | md5sum)"
check "what was compressed survives it too" "$want" \
    "$(kcat -b "$server" -t codec-zstd -C -e -q | md5sum)"
echo "$passed passed, 0 failed"
