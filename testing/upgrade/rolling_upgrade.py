"""Upgrades five brokers under load, rolls back, upgrades again and raises the feature levels.

`cargo xtask upgrade` runs it for each release. It fails if anything that was acknowledged is lost
or duplicated, and then keeps the directories and logs of the nodes.
"""

import argparse
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from signal import SIGKILL, SIGTERM, Signals

from confluent_kafka import KafkaException

from nodes import GROUPS, NODE_IDS, TIMEOUT_SECONDS, Cluster, until
from upgrade_clients import (
    INPUT,
    OUTPUT,
    PARTITIONS,
    Copier,
    GroupMember,
    IdempotentProducer,
    PaddedProducer,
    ShareMember,
    Workload,
    read_committed,
)
from upgrade_queues import OrderedQueue, RetryingMember

PRODUCERS = 2
# The hashes of the first three are negative.
COPIERS = ["billing", "orders", "my-group", "payments"]
SHARE_GROUPS = ["jobs", "shipping"]
FAST_WRITE_FILES = ["write-buffer", "sync-journal"]
TIER_SETTINGS = [
    "milena.tier.upload.interval.ms=5000",
    "remote.log.manager.task.interval.ms=1000",
    "log.retention.check.interval.ms=1000",
]
TIERED_TOPIC = "--set remote.storage.enable=true --set local.retention.ms=2s --set segment.ms=5s"

Step = tuple[str, Callable[[], object]]


class Trial:
    """The clients of one cluster, and the checks on what they have seen."""

    def __init__(self, cluster: Cluster, release: str, rate: float, groups: list[str]) -> None:
        self.cluster = cluster
        self.idle_groups = [f"{group}-idle" for group in groups]
        self.faults: list[str] = []
        self.idle_offset = 0
        for topic in [INPUT, OUTPUT]:
            cluster.run(release, f"topic create {topic} -p {PARTITIONS} -r 3")
        self.commit_idle_groups()
        at = cluster.bootstrap
        self.producers = [
            IdempotentProducer(at, first, PRODUCERS, rate / PRODUCERS) for first in range(PRODUCERS)
        ]
        self.members = [
            GroupMember(at, group, "classic" if number % 2 else "consumer")
            for number, group in enumerate(groups)
        ]
        self.readers: list[Workload] = [*self.members]
        if "share.version" in cluster.run(release, "cluster info"):
            for group in SHARE_GROUPS:
                earliest = "--set share.auto.offset.reset=earliest"
                cluster.run(release, f"group config {group} {earliest}")
                self.readers.append(ShareMember(at, group))
        self.copiers = [Copier(at, name, partition) for partition, name in enumerate(COPIERS)]
        self.fast_producers: list[PaddedProducer] = []
        self.queue_checks: list[Callable[[], None]] = []
        self.workloads: list[Workload] = []
        self.start(*self.producers, *self.readers, *self.copiers)

    def start(self, *workloads: Workload) -> None:
        self.workloads += workloads
        for workload in workloads:
            workload.start()

    def commit_idle_groups(self) -> None:
        self.idle_offset += 1
        for group in self.idle_groups:
            self.cluster.commit(group, INPUT, self.idle_offset)

    def written(self) -> set[int]:
        return set().union(*(producer.done.copy() for producer in self.producers))

    def check_offsets(self) -> None:
        for group in self.idle_groups:
            if (found := self.cluster.committed(group, INPUT, 1)) != {0: self.idle_offset}:
                self.faults.append(f"{group} has {found}, but committed {self.idle_offset}")
        for member in self.members:
            acknowledged = member.acknowledged.copy()
            found = self.cluster.committed(member.name, INPUT, PARTITIONS)
            if any(found.get(index, -1) < offset for index, offset in acknowledged.items()):
                self.faults.append(f"{member.name} has {found}, but committed {acknowledged}")

    def check(self) -> None:
        """Checks the committed offsets, and that every client gets through what is written."""
        self.check_offsets()
        self.commit_idle_groups()
        written = self.written()
        for reader in self.readers:
            self.wait_for(reader, written)
        at = self.cluster.bootstrap
        until("everything is copied", lambda: written <= read_committed(at, OUTPUT).keys())
        for check in self.queue_checks:
            check()

    @staticmethod
    def wait_for(reader: Workload, numbers: set[int]) -> None:
        until(f"{reader.name} has read everything", lambda: numbers <= reader.done.copy())

    def start_fast_producers(self, program: str, partitions: int, durable_replicas: int) -> None:
        """Starts a producer for the write buffer and one for the sync journal, without targets."""
        cluster = self.cluster
        cluster.run(program, f"topic create bulk -p {partitions} -r 3")
        durable = f"durable -p {partitions} -r {durable_replicas} --config flush.messages=1"
        cluster.run(program, f"topic create {durable}")
        self.fast_producers = [
            PaddedProducer(cluster.bootstrap, "bulk", partitions, 100_000, 25),
            PaddedProducer(cluster.bootstrap, "durable", partitions, 10, 500),
        ]
        self.start(*self.fast_producers)

    def use_fast_writes(self, current: str) -> None:
        """Turns them on, and kills a node that uses the buffer and one that uses the journal."""
        self.cluster.run(current, "cluster features upgrade milena.storage.version=1")
        self.start_fast_producers(current, partitions=1, durable_replicas=3)
        for producer in self.fast_producers:
            producer.targets = [0]
        for file in FAST_WRITE_FILES:
            self.cluster.crash(self.wait_for_file(file), current)

    def wait_for_file(self, file: str) -> int:
        """Returns a node that has it."""
        until(
            f"a node has a {file} (needs ext4 or XFS)", lambda: any(self.cluster.nodes_with(file))
        )
        return self.cluster.nodes_with(file)[0]

    def end_fast_writes(self, current: str) -> None:
        """Turns them off while they are in use."""
        for file in FAST_WRITE_FILES:
            self.wait_for_file(file)
        self.cluster.run(current, "cluster features downgrade milena.storage.version=0")
        until("the files are gone", lambda: not any(map(self.cluster.nodes_with, FAST_WRITE_FILES)))
        stop(*self.fast_producers)

    def check_topic(self, topic: str, partitions: int, written: set[int]) -> None:
        counts = read_committed(self.cluster.bootstrap, topic, partitions)
        if lost := written - counts.keys():
            self.faults.append(f"{topic} has lost {len(lost)} records")
        if duplicates := counts.total() - len(counts):
            self.faults.append(f"{topic} has {duplicates} duplicates")

    def check_fast_topics(self) -> None:
        for producer in self.fast_producers:
            self.check_topic(producer.topic, producer.partitions, producer.done.copy())

    def roll_back(self, release: str) -> None:
        self.cluster.roll(release)
        self.check_fast_topics()

    def use_all_features(self, release: str) -> None:
        """Tiers the input and its copy, and gives every node a replica with fast writes."""
        self.cluster.run(release, "cluster features upgrade --all")
        for topic in [INPUT, OUTPUT]:
            self.cluster.run(release, f"topic alter {topic} {TIERED_TOPIC}")
        # No other replica can hide what a release misses in the other's journal.
        self.start_fast_producers(release, partitions=8 * len(NODE_IDS), durable_replicas=1)
        # Retry backoffs came with mirroring, in 0.4.0.
        if "mirror" in subprocess.check_output([release, "--help"], text=True):
            member = RetryingMember(self.cluster, release)
            self.readers.append(member)
            self.queue_checks.append(lambda: member.wait_for_dead_letters(self.cluster.bootstrap))
            self.start(member)
        self.wait_for_local_retention()

    def use_ordered_queue(self, current: str) -> None:
        self.cluster.run(current, "cluster features upgrade --all")
        queue = OrderedQueue(self.cluster, current)
        self.queue_checks.append(queue.check)
        self.start(*queue.workloads)

    def wait_for_local_retention(self) -> None:
        """Waits until every replica has removed its present segments, which takes an upload."""
        patterns = [f"*/{topic}-*/*.log" for topic in [INPUT, OUTPUT]]
        segments = [file for pattern in patterns for file in self.cluster.directory.glob(pattern)]
        until("segments leave the disks", lambda: not any(file.exists() for file in segments))

    def load_with_fast_writes(self, node: int) -> None:
        """Writes to a node's replicas until it has both files, and new records in them."""
        bulk, durable = self.fast_producers
        bulk.targets = self.cluster.partitions_on(node, bulk.topic)[:1]
        durable.targets = self.cluster.partitions_on(node, durable.topic)
        until(
            f"node {node} uses fast writes (needs ext4 or XFS)",
            lambda: all(node in self.cluster.nodes_with(file) for file in FAST_WRITE_FILES),
        )
        goals = [(producer, producer.next + 50) for producer in self.fast_producers]
        until("fast writes continue", lambda: all(number in it.done for it, number in goals))

    def roll_with_all_features(self, program: str, *stops: Signals) -> None:
        """Stops each node with one of the signals in turn, while it uses fast writes."""
        for node in NODE_IDS:
            self.load_with_fast_writes(node)
            self.cluster.restart(node, program, stops[node % len(stops)])
            for producer in self.fast_producers:
                producer.targets = []
            self.cluster.wait_until_in_sync()
        self.check_fast_topics()
        self.wait_for_local_retention()
        self.cluster.wait_until_healthy(program)

    def restore(self, current: str, bucket: str) -> None:
        """Checks that the bucket alone has all records and offsets."""
        self.cluster.run(current, "tier flush")
        subprocess.run([current, "tier", "verify", bucket], check=True, timeout=TIMEOUT_SECONDS)
        self.cluster.restore(current, bucket)
        self.check_offsets()
        for topic in [INPUT, OUTPUT]:
            self.check_topic(topic, PARTITIONS, self.written())

    def finish(self) -> None:
        stop(*self.producers)
        self.check()
        stop(*self.workloads)
        written = self.written()
        for topic in [INPUT, OUTPUT]:
            self.check_topic(topic, PARTITIONS, written)
        restarts = sum(copier.restarts for copier in self.copiers)
        print(f"  {len(written)} records, {len(self.readers)} groups, {restarts} copier restarts")

    def all_faults(self) -> list[str]:
        return self.faults + [f"{it.name}: {why}" for it in self.workloads for why in it.faults[:3]]


def stop(*workloads: Workload) -> None:
    for workload in workloads:
        workload.stopping.set()
    for workload in workloads:
        workload.join(TIMEOUT_SECONDS)
        if workload.is_alive():
            workload.faults.append("does not stop")


def steps_with_old_levels(
    trial: Trial, release: str, current: str, fast_writes: bool
) -> list[Step]:
    cluster = trial.cluster
    fast_steps: list[Step] = [
        ("fast writes", lambda: trial.use_fast_writes(current)),
        ("lower the storage level", lambda: trial.end_fast_writes(current)),
    ]
    return [
        ("load on the release", lambda: until("records are written", lambda: any(trial.written()))),
        ("upgrade", lambda: cluster.roll(current)),
        *(fast_steps if fast_writes else []),
        ("rollback", lambda: trial.roll_back(release)),
        ("second upgrade", lambda: cluster.roll(current)),
        ("raise the levels", lambda: cluster.run(current, "cluster features upgrade --all")),
        ("restart", lambda: cluster.roll(current)),
    ]


def steps_with_all_features(trial: Trial, release: str, current: str) -> list[Step]:
    roll = trial.roll_with_all_features
    return [
        ("all features on the release", lambda: trial.use_all_features(release)),
        ("upgrade", lambda: roll(current, SIGTERM, SIGKILL)),
        ("rollback", lambda: roll(release, SIGKILL, SIGTERM)),
        ("second upgrade", lambda: roll(current, SIGKILL, SIGKILL, SIGTERM)),
        ("key order, delivery times and HTTP", lambda: trial.use_ordered_queue(current)),
        ("restart at the new level", lambda: roll(current, SIGTERM, SIGKILL)),
    ]


def run(cluster: Cluster, arguments: argparse.Namespace, bucket: str | None) -> list[str]:
    """Returns what went wrong."""
    release, current = arguments.release, arguments.current
    cluster.start_all(release)
    trial = Trial(cluster, release, arguments.rate, GROUPS[: arguments.groups])
    if bucket:
        steps = steps_with_all_features(trial, release, current)
    else:
        steps = steps_with_old_levels(trial, release, current, arguments.fast_writes)
    try:
        for name, step in steps:
            started = time.monotonic()
            step()
            trial.check()
            if faults := trial.all_faults():
                return [f"{name}: {fault}" for fault in faults]
            print(f"  ok: {name} ({time.monotonic() - started:.0f} s)", flush=True)
        trial.finish()
        cluster.run(current, "cluster health")
        if bucket:
            trial.restore(current, bucket)
    except (TimeoutError, KafkaException, subprocess.SubprocessError) as error:
        trial.faults.append(str(error))
    finally:
        for workload in trial.workloads:
            workload.stopping.set()
    return trial.all_faults()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", help="the binary of the earlier release")
    parser.add_argument("current", help="the binary to upgrade to")
    parser.add_argument("--rate", type=float, default=100, help="records per second")
    parser.add_argument("--groups", type=int, default=len(GROUPS), help="active and idle, each")
    parser.add_argument("--first-port", type=int, help="of eight; by default any free ones")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--fast-writes", action="store_true", help="use them before the rollback")
    mode.add_argument(
        "--all-features",
        action="store_true",
        help="use fast writes, tiering and queues, kill nodes, and end with a restore",
    )
    arguments = parser.parse_args()
    directory = pathlib.Path(tempfile.mkdtemp(prefix="milena-upgrade-"))
    bucket, settings = None, []
    if arguments.all_features:
        (directory / "bucket").mkdir()
        bucket = (directory / "bucket").as_uri()
        settings = [f"milena.tier.url={bucket}", *TIER_SETTINGS]
    cluster = Cluster(directory, settings, arguments.first_port)
    if arguments.all_features:
        cluster.enable_http()
    try:
        faults = run(cluster, arguments, bucket)
    finally:
        cluster.kill_all()
    for fault in faults:
        print(f"  FAILED: {fault}")
    if faults:
        print(f"  the nodes' data and logs are in {directory}")
        return 1
    shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    status = main()
    sys.stdout.flush()
    # Clients that still run would crash while the interpreter shuts down.
    os._exit(status)
