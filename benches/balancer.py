"""Measures the balancer on real nodes under load, and the time of a plan for a large cluster.

The cluster grows from 3 to 5 brokers, shrinks to 3, grows to 4, and then loses one for good, while
librdkafka produces with acks=all. Prints the tables of RESULTS.md. Needs confluent-kafka.
"""

import argparse
import json
import os
import random
import re
import statistics
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
)

sys.path.append(str(Path(__file__).resolve().parents[1] / "testing/harness"))
import launcher

TOPIC = "orders"
PARTITIONS = 60
RECORDS_PER_SECOND = 1000
RECORD_BYTES = 1000
FILL_BYTES = 100_000
SETTINGS = {
    "milena.balance.mode": "on",
    # The default is 15 minutes.
    "milena.balance.dead.broker.ms": 3000,
    # The nodes share a disk with everything else on the machine.
    "milena.balance.disk.limit.percent": 100,
    "min.insync.replicas": 2,
}

Json = dict[str, Any]


def until(what: str, holds: Callable[[], object]) -> float:
    """Returns the time at which a condition was first seen to hold."""
    launcher.until(what, holds, 120)
    return time.monotonic()


class Cluster(launcher.Cluster):
    """Grows from node 1, through which all clients connect."""

    cluster_id = ""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def start(self, *ids: int) -> None:
        for node in ids:
            http = self.url() if node == 1 else ""
            self.serve(node, SETTINGS | {"http.listeners": http}, joins=True)

    def get(self, path: str) -> Json:
        with self.opener.open(f"{self.url()}/v3/clusters{path}", timeout=30) as response:
            body: Json = json.load(response)
        return body

    def report(self) -> Json:
        return self.get(f"/{self.cluster_id}/balance")

    def shares(self) -> dict[int, Json]:
        return {broker["broker_id"]: broker["now"] for broker in self.report()["brokers"]}

    def is_balanced(self, ids: set[int]) -> bool:
        report = self.report()
        used = {it["broker_id"] for it in report["brokers"] if it["now"]["replicas"]}
        is_busy = report["is_running"] or report["moves_in_progress"] or report["planned_moves"]
        return used == ids and not is_busy

    def bytes_moved(self) -> int:
        """The sizes of all replicas that the balancer has started to copy, from its log."""
        logs = "".join(path.read_text() for path in self.directory.glob("*.log"))
        return sum(map(int, re.findall(r"the balancer starts moves.* bytes=(\d+)", logs)))


class Load:
    """Sends numbered records on schedule, and measures their latency from when they were due."""

    def __init__(self, address: str, arguments: argparse.Namespace) -> None:
        self.settings: Json = {"bootstrap.servers": address, "log_level": 0}
        timing = {"linger.ms": arguments.linger_ms, "retry.backoff.ms": arguments.retry_backoff_ms}
        self.producer = Producer(
            self.settings | timing | {"acks": "all", "enable.idempotence": True}
        )
        self.sent = 0
        self.latencies: list[tuple[float, float]] = []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.produce, daemon=True)

    def send(self, partition: int, size: int, due: float) -> None:
        done = partial(self.delivered, due)
        self.producer.produce(TOPIC, bytes(size), str(self.sent), partition, on_delivery=done)
        self.sent += 1

    def delivered(self, due: float, error: KafkaError | None, _: Message) -> None:
        if not error:
            self.latencies.append((due, time.monotonic() - due))

    def fill(self, megabytes: int) -> None:
        """Writes partitions of which the largest is about ten times the smallest."""
        weights = random.Random(1).choices(range(1, 11), k=PARTITIONS)
        for partition, weight in enumerate(weights):
            for _ in range(megabytes * 1_000_000 * weight // sum(weights) // FILL_BYTES):
                self.send(partition, FILL_BYTES, 0)
            self.producer.flush(60)

    def produce(self) -> None:
        due = time.monotonic()
        while not self.stopping.is_set():
            due += 1 / RECORDS_PER_SECOND
            # A shorter timeout would be rounded to none.
            while (left := due - time.monotonic()) > 0:
                self.producer.poll(max(left, 0.001))
            self.send(self.sent % PARTITIONS, RECORD_BYTES, due)

    def p99_ms(self, begin: float, end: float) -> float:
        window = [latency for due, latency in self.latencies if begin <= due < end]
        return statistics.quantiles(window, n=100)[98] * 1000

    def verify(self) -> None:
        self.stopping.set()
        self.thread.join()
        self.producer.flush(60)
        assert len(self.latencies) == self.sent, "some records were not acknowledged"
        consumer = Consumer(self.settings | {"group.id": "verify", "enable.auto.commit": False})
        consumer.assign([TopicPartition(TOPIC, it, OFFSET_BEGINNING) for it in range(PARTITIONS)])
        missing = set(range(self.sent))

        def has_read_all() -> bool:
            while messages := consumer.consume(500, timeout=0.2):
                for message in messages:
                    missing.remove(int(message.key() or b""))
            return not missing

        until("all acknowledged records are read", has_read_all)
        consumer.close()


class Step:
    """One change of the cluster, measured until the cluster is balanced again."""

    def __init__(self, cluster: Cluster, name: str, after: set[int], act: Callable[[], object]):
        before, moved = cluster.shares(), cluster.bytes_moved()
        sizes = {node: share["bytes"] for node, share in before.items()}
        leaving = sum(size for node, size in sizes.items() if node not in after)
        needed = leaving or sum(sizes.values()) * len(after - set(before)) / len(after)
        acted_at = time.monotonic()
        act()
        self.began_at = until("a move starts", lambda: cluster.bytes_moved() > moved)
        self.ended_at = until(f"{name} is balanced", lambda: cluster.is_balanced(after))
        moved = cluster.bytes_moved() - moved
        shares = [share for node, share in cluster.shares().items() if node in after]
        mean = statistics.mean(share["bytes"] for share in shares)

        def span(key: str) -> str:
            return f"{min(it[key] for it in shares)} to {max(it[key] for it in shares)}"

        self.cells = [
            name,
            f"{self.began_at - acted_at:.1f} s",
            f"{self.ended_at - acted_at:.1f} s",
            span("replicas"),
            span("leaders"),
            f"{max(abs(share['bytes'] / mean - 1) for share in shares) * 100:.1f} %",
            f"{moved / 1e6:,.0f} MB ({moved / needed:.2f})",
        ]


def measure(cluster: Cluster, arguments: argparse.Namespace) -> None:
    cluster.start(1)
    clusters = launcher.until("node 1 serves", lambda: cluster.get(""))
    cluster.cluster_id = clusters["data"][0]["cluster_id"]
    cluster.start(2, 3)
    cluster.insist("cluster health --brokers 3 --voters 3")
    cluster.run("cluster features upgrade milena.version=3")
    cluster.run(f"topic create {TOPIC} --partitions {PARTITIONS}")
    load = Load(cluster.address(), arguments)
    load.fill(arguments.megabytes)
    os.sync()
    load.thread.start()
    # The first two seconds are a warm-up. The reports are requested at rest as during the moves.
    rest_begin = time.monotonic() + 2
    rest_end = rest_begin + arguments.rest_seconds
    until("the rest ends", lambda: cluster.report() and time.monotonic() > rest_end)

    removals: list[subprocess.Popen[bytes]] = []

    def remove() -> None:
        for node in [4, 5]:
            command, quiet = cluster.command(f"cluster remove {node}"), subprocess.DEVNULL
            removals.append(subprocess.Popen(command, stdin=quiet, stdout=quiet))

    steps = [Step(cluster, "3 → 5", {1, 2, 3, 4, 5}, lambda: cluster.start(4, 5))]
    steps.append(Step(cluster, "5 → 3", {1, 2, 3}, remove))
    assert [removal.wait() for removal in removals] == [0, 0]
    steps.append(Step(cluster, "3 → 4", {1, 2, 3, 6}, lambda: cluster.start(6)))
    steps.append(Step(cluster, "One of 4 dies", {1, 3, 6}, cluster.nodes[2].kill))
    load.verify()

    rest = load.p99_ms(rest_begin, rest_end)
    columns = ["Change", "First move", "Balanced", "Replicas", "Leaders", "Size from the mean"]
    columns += ["Copied (ratio to the minimum)", "Produce p99 (ratio to rest)"]
    print(f"| {' | '.join(columns)} |\n|{' --- |' * len(columns)}")
    for step in steps:
        p99 = load.p99_ms(step.began_at, step.ended_at)
        print(f"| {' | '.join(step.cells)} | {p99:.1f} ms ({p99 / rest:.1f}) |")
    print(f"\nAt rest, p99 is {rest:.1f} ms. All {load.sent:,} records were read back once.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="a release build of milena")
    parser.add_argument("--megabytes", type=int, default=800, help="the topic's size at the start")
    parser.add_argument("--linger-ms", type=int, default=5, help="the producer's linger.ms")
    parser.add_argument(
        "--retry-backoff-ms", type=int, default=100, help="the producer's wait after a new leader"
    )
    parser.add_argument("--rest-seconds", type=int, default=10)
    parser.add_argument("--plans", type=int, default=5, help="how often the plan is timed")
    arguments = parser.parse_args()
    with launcher.scratch_directory() as directory, Cluster(arguments.binary, directory) as cluster:
        measure(cluster, arguments)
    for _ in range(arguments.plans):
        subprocess.run([arguments.binary, "bench", "plan"], check=True)


if __name__ == "__main__":
    main()
