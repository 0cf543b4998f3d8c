"""Row C: readers that come after the records have left the brokers' buffers."""

import mmap
import os
import time
from pathlib import Path

from .setup import Cluster, Setup, progress, setting
from .usage import cpu_seconds, device_bytes

PARTITIONS = 16
DISK_BYTES = 1 << 30
BLOCK_BYTES = 4 << 20
# Longer than a log stays active after its last use.
PAUSE_SECONDS = 12


def measure(setup: Setup, row: str) -> None:
    """Nothing is evicted: each broker reads from wherever its writes have left the records."""
    for cluster in setup.clusters:
        write(setup, cluster, "late", seconds=6)
    if setup.has_floor:
        setup.table.add(row, "floor", {"read 1: MB/s": disk_speed(setup.data / "disk") / 1e6})
    if not setup.clusters:
        return
    due_at = time.monotonic() + setting("AGE_SECONDS", 35)
    for cluster in setup.clusters:
        if cluster.has_jit:
            write(setup, cluster, "late-warm-up", seconds=1)
            setup.call(cluster, "bench consume --topic late-warm-up --unverified --seconds 20")
            setup.delete_topic(cluster, "late-warm-up")
    os.sync()
    for number in (1, 2, 3):
        time.sleep(max(0, due_at - time.monotonic()))
        for cluster in setup.clusters:
            setup.table.add(row, cluster.name, read(setup, cluster, f"read {number}"))
        due_at = time.monotonic() + PAUSE_SECONDS
    for cluster in setup.clusters:
        setup.delete_topic(cluster, "late")


def write(setup: Setup, cluster: Cluster, topic: str, seconds: int) -> None:
    """Writes 180 MB/s, in batches of 64 kB."""
    progress(f"writing {topic} on {cluster.name}")
    setup.create_topic(cluster, topic, PARTITIONS)
    setup.call(
        cluster,
        f"bench produce --topic {topic} --producers {PARTITIONS} --prepared 62 --size 1024 "
        f"--rate 175000 --seconds {seconds}",
    )


def read(setup: Setup, cluster: Cluster, name: str) -> dict[str, float]:
    cpu_before, (read_before, _) = cpu_seconds(cluster.pids), device_bytes(setup.data)
    report = setup.call(cluster, "bench consume --topic late --once --unverified --seconds 60")
    cpu, (read_after, _) = cpu_seconds(cluster.pids) - cpu_before, device_bytes(setup.data)
    return {
        f"{name}: MB/s": report["bytes_per_second"] / 1e6,
        f"{name}: CPU-s/GiB": cpu / report["bytes"] * 2**30,
        f"({name}: share from the disk)": (read_after - read_before) / report["bytes"],
    }


def disk_speed(path: Path) -> float:
    """Returns the bytes per second of sequential O_DIRECT reads."""
    file = os.open(path, os.O_CREAT | os.O_RDWR | os.O_DIRECT)
    try:
        path.unlink()
        block = mmap.mmap(-1, BLOCK_BYTES)
        block.write(os.urandom(BLOCK_BYTES))
        for position in range(0, DISK_BYTES, BLOCK_BYTES):
            os.pwrite(file, block, position)
        os.sync()
        began_at = time.monotonic()
        for position in range(0, DISK_BYTES, BLOCK_BYTES):
            os.preadv(file, [block], position)
        return DISK_BYTES / (time.monotonic() - began_at)
    finally:
        os.close(file)
