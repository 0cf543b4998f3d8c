"""Creates and deletes a large topic on three nodes, beside a producer on another topic.

Prints how long each request takes, the longest write of the producer until all nodes have finished
the work, and the number of elections in the metadata quorum. Also prints the produce p99 on the
large topic itself, with and without an idle period. Needs confluent-kafka.
"""

import argparse
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

sys.path.append(str(Path(__file__).resolve().parents[1] / "testing/harness"))
from launcher import Cluster, scratch_directory, until

NODES = 3
LARGE = "large"
OTHER = "other"
OTHER_PARTITIONS = 6
WRITE_INTERVAL = 0.005
TIMEOUT = 120
# The seconds without writes before each run on the large topic.
IDLE_SECONDS = (0, 0, 15, 0, 15)


def quorum_epoch(cluster: Cluster) -> int:
    states = [cluster.data(it) / "__cluster_metadata-0/quorum-state" for it in cluster.ids]
    return max(int(json.loads(state.read_text())["leaderEpoch"]) for state in states)


def count_large_logs(cluster: Cluster) -> int:
    names = (name for node in cluster.ids for name in os.listdir(cluster.data(node)))
    return sum(name.removeprefix(f"{LARGE}-").isdigit() for name in names)


class Writer:
    """Writes to the other topic with acks=all, and keeps the time and latency of each record."""

    def __init__(self, address: str) -> None:
        self.producer = Producer({"bootstrap.servers": address, "linger.ms": 0, "log_level": 0})
        self.latencies: list[tuple[float, float]] = []
        self.errors: list[KafkaError] = []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def run(self) -> None:
        count = 0
        while not self.stopping.wait(WRITE_INTERVAL):
            count += 1
            self.producer.produce(OTHER, b"x", None, count % OTHER_PARTITIONS, self.delivered)
            self.producer.poll(0)
        self.producer.flush(TIMEOUT)

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        latency = message.latency() or 0
        self.latencies.append((time.monotonic() - latency, latency))
        self.errors += [error] if error else []

    def longest_ms(self, begin: float, end: float) -> float:
        return max(latency for at, latency in self.latencies if begin <= at < end) * 1000


def fill(address: str, partitions: int) -> None:
    """Writes one record to each partition of the large topic."""
    producer = Producer({"bootstrap.servers": address, "log_level": 0})
    for partition in range(partitions):
        producer.produce(LARGE, bytes(500), None, partition)
    assert producer.flush(TIMEOUT) == 0, "some records were not acknowledged"


def produce_p99_ms(cluster: Cluster, idle_seconds: int) -> float:
    """Leaves the large topic idle, then writes 5,000 records/s to all its partitions for 3 s."""
    time.sleep(idle_seconds)
    report = cluster.query(f"bench produce --topic {LARGE} --rate=5000 --size=1024 --seconds=3")
    return float(report["latency_us"]["p99"]) / 1000


def measure(cluster: Cluster, partitions: int) -> None:
    admin = AdminClient({"bootstrap.servers": cluster.endpoint(), "log_level": 0})

    def create(topic: str, count: int) -> None:
        new = NewTopic(topic, count, NODES)
        admin.create_topics([new], request_timeout=TIMEOUT)[topic].result()

    def delete() -> None:
        admin.delete_topics([LARGE], request_timeout=TIMEOUT)[LARGE].result()

    def step(name: str, act: Callable[[], object], logs: int) -> None:
        epoch, begin = quorum_epoch(cluster), time.monotonic()
        act()
        response = time.monotonic() - begin
        until(f"{logs} logs exist", lambda: count_large_logs(cluster) == logs, TIMEOUT, 0.25)
        finished = time.monotonic() - begin
        # Late effects count too, such as the next sync.
        time.sleep(2)
        steps.append((name, begin, response, finished, quorum_epoch(cluster) - epoch))

    steps: list[tuple[str, float, float, float, int]] = []
    create(OTHER, OTHER_PARTITIONS)
    writer = Writer(cluster.endpoint())
    writer.thread.start()
    until("the warm-up ends", lambda: len(writer.latencies) > 1 / WRITE_INTERVAL)
    step("Nothing", lambda: None, 0)
    step("Create", lambda: create(LARGE, partitions), NODES * partitions)
    fill(cluster.endpoint(), partitions)
    latencies = [(idle, produce_p99_ms(cluster, idle)) for idle in IDLE_SECONDS]
    step("Delete", delete, 0)
    writer.stopping.set()
    writer.thread.join()
    assert not writer.errors, writer.errors[0]

    print("| Request | Response | Finished on all nodes | Longest other write | Elections |")
    print("| --- | --- | --- | --- | --- |")
    for name, begin, response, finished, elections in steps:
        longest = writer.longest_ms(begin, begin + finished + 2)
        print(f"| {name} | {response:.2f} s | {finished:.1f} s | {longest:.0f} ms | {elections} |")
    for idle, p99 in latencies:
        print(f"Produce p99 on the large topic after {idle} s without writes: {p99:.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="a release build of milena")
    parser.add_argument("--partitions", type=int, default=10_000)
    arguments = parser.parse_args()
    with scratch_directory() as directory, Cluster(arguments.binary, directory, NODES) as cluster:
        for node in cluster.ids:
            cluster.serve(node, {"min.insync.replicas": 2}, joins=True)
            cluster.insist(f"cluster health --brokers {node}")
        cluster.wait_until_healthy()
        measure(cluster, arguments.partitions)


if __name__ == "__main__":
    main()
