#!/usr/bin/env bash
# Checks that produce requests do not stall, on a loop device with each file system.
#   sudo benches/stalls.sh [ext4] [xfs]
# At 50 % and 80 % of the device's write speed, no response may take more than 100 ms. Producers
# without a rate limit may be slowed down, but no response may take more than 500 ms.
#   RUN_SECONDS  the duration of each of the three runs (default: 15)
#   IMAGE_GIB    the size of the device (default: 16); the topic retains a quarter of it
#   DISK_MBS     limits the device's write speed, in MB/s, with the blkio controller of cgroup v1
# See brokers.sh for more variables. It needs jq, and xfsprogs for XFS.
set -euo pipefail
# shellcheck source=benches/brokers.sh
. "$(dirname "$0")/brokers.sh"
gib=${IMAGE_GIB:-16} record_bytes=16000 partitions=4
disk=$data/disk device='' status=0
blkio=/sys/fs/cgroup/blkio cgroup=''
(($#)) || set -- ext4 xfs

detach() {
    stop
    if mountpoint -q "$disk"; then umount "$disk"; fi
    if [[ -n $cgroup ]]; then
        echo $$ >"${cgroup%/*}/cgroup.procs"
        rmdir "$cgroup"
        cgroup=''
    fi
    [[ -z $device ]] || losetup --detach "$device"
    device=''
    rm -f "$data/image"
}
trap 'detach; rm -rf "$data"' EXIT

attach() {
    fallocate --length "${gib}GiB" "$data/image"
    # Without direct I/O, the page cache of the image would hide the disk.
    device=$(losetup --find --show --direct-io=on "$data/image")
    case $1 in
    ext4) mkfs.ext4 -q -E nodiscard "$device" ;;
    xfs) mkfs.xfs -q -K "$device" ;;
    *) "mkfs.$1" "$device" >/dev/null ;;
    esac
    mkdir -p "$disk"
    mount "$device" "$disk"
    [[ -z ${DISK_MBS:-} ]] || limit_speed
}

# Moves this script, and so the node that it starts, into a cgroup of its own.
limit_speed() {
    local parent
    parent=$blkio$(sed -n 's/^[0-9]*:blkio://p' /proc/self/cgroup)
    mkdir "$parent/milena-stalls-$$"
    cgroup=$parent/milena-stalls-$$
    echo "$(<"/sys/block/${device##*/}/dev") $((DISK_MBS * 1000000))" \
        >"$cgroup/blkio.throttle.write_bps_device"
    echo $$ >"$cgroup/cgroup.procs"
}

# Prints the sustained write speed in bytes per second.
measure_speed() {
    local began=${EPOCHREALTIME/[.,]/} mib=$((gib * 128))
    dd if=/dev/zero of="$disk/probe" bs=4M count=$((mib / 4)) oflag=direct conv=fsync status=none
    echo $(((mib << 20) * 1000000 / (${EPOCHREALTIME/[.,]/} - began)))
    rm "$disk/probe"
}

# run TITLE LIMIT_MS OPTION...: prints a row of the table
run() {
    local title=$1 limit_ms=$2 row
    shift 2
    sync --file-system "$disk"
    row=$("$milena" bench produce --bootstrap "$(address milena)" --partitions "$partitions" \
        --config "retention.bytes=$(((gib << 28) / partitions))" \
        --config "segment.bytes=$((gib << 24))" --config file.delete.delay.ms=0 \
        --prepared 55 --producers "$partitions" --size "$record_bytes" \
        --seconds "${RUN_SECONDS:-15}" --json "$@" |
        jq --raw-output --argjson limit "$limit_ms" '
            [.bytes_per_second / 1e6, .latency_us.p99 / 1e3, .latency_us.max / 1e3 | round]
            + [if .latency_us.max <= $limit * 1e3 then "ok" else "over \($limit) ms" end]
            | map(tostring) | join(" | ")')
    echo "| $title | $row |"
    [[ $row == *ok ]] || status=1
}

echo "| File system | Disk MB/s | Load | MB/s | p99 ms | Maximum ms | Result |"
echo "| --- | --- | --- | --- | --- | --- | --- |"
for file_system in "$@"; do
    attach "$file_system"
    speed=$(measure_speed)
    configure milena
    sed -i "s|^log.dirs=$data|log.dirs=$disk|; \$a log.retention.check.interval.ms=1000" \
        "$data"/milena-*.properties
    start milena
    upgrade_features
    title="$file_system | $((speed / 1000000))"
    for percent in 50 80; do
        run "$title | $percent %" 100 --rate $((speed * percent / 100 / record_bytes))
    done
    run "$title | unlimited" 500
    detach
done
exit "$status"
