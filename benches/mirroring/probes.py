"""The load on a source, and probes that time what reaches the destination."""

import collections
import contextlib
import math
import subprocess
import threading
import time
from collections.abc import Callable, Iterator

from mirror.brokers import Cluster, Milena

from launcher import launch

LINK = "far"
TOPIC = "load"
PARTITIONS = range(12)
RECORD_BYTES = 1000
PROBE_INTERVAL = 0.02
POLL_INTERVAL = 0.002
DRAIN_SECONDS = 60


def create_topic(cluster: Cluster) -> None:
    cluster.run(f"topic create {TOPIC} -p {len(PARTITIONS)} --config file.delete.delay.ms=0")


def create_link(destination: Milena, address: str, options: str = "") -> None:
    destination.run(f"mirror create {LINK} --from {address} {options}")
    destination.run(f"mirror status {LINK} --wait --timeout 3m")


def record_count(cluster: Cluster) -> int:
    with contextlib.closing(cluster.connect()) as connection:
        return sum(connection.offsets(TOPIC, PARTITIONS).values())


@contextlib.contextmanager
def load(
    source: Cluster, megabytes_per_second: int, options: str = ""
) -> Iterator[subprocess.Popen[bytes]]:
    rate = megabytes_per_second * 1_000_000 // RECORD_BYTES
    words = f"bench produce --topic {TOPIC} --size {RECORD_BYTES} --rate {rate} --seconds 3600"
    producer = launch(source.command(f"{words} {options}"), source.directory / "load.log")
    try:
        yield producer
    finally:
        producer.kill()
        producer.wait()


def measure_delays(
    seconds: int,
    write: Callable[[int], tuple[int, int]],
    read: Callable[[list[int]], dict[int, int]],
) -> list[float]:
    """Returns the sorted times from the end of each write until the destination has it.

    `write` takes a counter, and returns a partition and the offset that `read` must reach there.
    Writes follow a schedule, so a stall counts for every write that it delays.
    """
    pending: collections.deque[tuple[float, int, int]] = collections.deque()

    def write_all() -> None:
        start = time.monotonic()
        for number in range(int(seconds / PROBE_INTERVAL)):
            time.sleep(max(0, start + number * PROBE_INTERVAL - time.monotonic()))
            partition, offset = write(number)
            pending.append((time.monotonic(), partition, offset))

    writer = threading.Thread(target=write_all)
    writer.start()
    delays: list[float] = []
    waiting: list[tuple[float, int, int]] = []
    deadline = time.monotonic() + seconds + DRAIN_SECONDS
    while writer.is_alive() or pending or waiting:
        if time.monotonic() > deadline:
            raise TimeoutError(f"{len(waiting)} writes have not arrived")
        waiting += [pending.popleft() for _ in range(len(pending))]
        if waiting:
            reached = read(sorted({partition for _, partition, _ in waiting}))
            now = time.monotonic()
            delays += [now - at for at, key, offset in waiting if reached.get(key, -1) >= offset]
            waiting = [it for it in waiting if reached.get(it[1], -1) < it[2]]
        time.sleep(POLL_INTERVAL)
    return sorted(delays)


def format_delays(delays: list[float]) -> str:
    p50, p99, most = (delays[math.ceil(len(delays) * it) - 1] * 1000 for it in (0.5, 0.99, 1))
    return f"p50 {p50:.1f} ms, p99 {p99:.1f} ms, max {most:.1f} ms ({len(delays)} probes)"
