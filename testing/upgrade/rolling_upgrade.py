"""Upgrades five brokers under load, rolls back, upgrades again and raises the feature levels.

`cargo xtask upgrade` runs it for each release. It fails if anything that was acknowledged is lost
or duplicated, and then keeps the directories and logs of the nodes.
"""

import argparse
import os
import pathlib
import shutil
import sys
import tempfile
import time
from collections.abc import Callable

from confluent_kafka import KafkaException

from nodes import GROUPS, TIMEOUT_SECONDS, Cluster, until
from workloads import (
    INPUT,
    OUTPUT,
    PARTITIONS,
    Copier,
    GroupMember,
    IdempotentProducer,
    ShareMember,
    SinglePartitionProducer,
    Workload,
    read_committed,
)

PRODUCERS = 2
# The hashes of the first three are negative.
COPIERS = ["billing", "orders", "my-group", "payments"]
SHARE_GROUPS = ["jobs", "shipping"]
IDLE_GROUPS = [f"{group}-idle" for group in GROUPS]
FAST_WRITE_FILES = ["write-buffer", "sync-journal"]

Step = tuple[str, Callable[[], object]]


class Trial:
    """The clients of one cluster, and the checks on what they have seen."""

    def __init__(self, cluster: Cluster, release: str, rate: float) -> None:
        self.cluster = cluster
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
            for number, group in enumerate(GROUPS)
        ]
        self.readers: list[Workload] = [*self.members]
        if "share.version" in cluster.run(release, "cluster info"):
            for group in SHARE_GROUPS:
                earliest = "--set share.auto.offset.reset=earliest"
                cluster.run(release, f"group config {group} {earliest}")
                self.readers.append(ShareMember(at, group))
        self.copiers = [Copier(at, name, partition) for partition, name in enumerate(COPIERS)]
        self.fast_producers: list[SinglePartitionProducer] = []
        self.workloads = [*self.producers, *self.readers, *self.copiers]
        for workload in self.workloads:
            workload.start()

    def commit_idle_groups(self) -> None:
        self.idle_offset += 1
        for group in IDLE_GROUPS:
            self.cluster.commit(group, INPUT, self.idle_offset)

    def written(self) -> set[int]:
        return set().union(*(producer.done.copy() for producer in self.producers))

    def check(self) -> None:
        """Checks the committed offsets, and that every client gets through what is written."""
        for group in IDLE_GROUPS:
            if (found := self.cluster.committed(group, INPUT, 1)) != {0: self.idle_offset}:
                self.faults.append(f"{group} has {found}, but committed {self.idle_offset}")
        for member in self.members:
            acknowledged = member.acknowledged.copy()
            found = self.cluster.committed(member.name, INPUT, PARTITIONS)
            if any(found.get(index, -1) < offset for index, offset in acknowledged.items()):
                self.faults.append(f"{member.name} has {found}, but committed {acknowledged}")
        self.commit_idle_groups()
        written = self.written()
        for reader in self.readers:
            self.wait_for(reader, written)
        at = self.cluster.bootstrap
        until("everything is copied", lambda: written <= read_committed(at, OUTPUT).keys())

    @staticmethod
    def wait_for(reader: Workload, numbers: set[int]) -> None:
        until(f"{reader.name} has read everything", lambda: numbers <= reader.done.copy())

    def use_fast_writes(self, current: str) -> None:
        """Turns them on, and kills a node that uses the buffer and one that uses the journal."""
        cluster = self.cluster
        cluster.run(current, "cluster features upgrade milena.storage.version=1")
        cluster.run(current, "topic create bulk -p 1 -r 3")
        cluster.run(current, "topic create durable -p 1 -r 3 --config flush.messages=1")
        self.fast_producers = [
            SinglePartitionProducer(cluster.bootstrap, "bulk", 100_000, 25),
            SinglePartitionProducer(cluster.bootstrap, "durable", 10, 500),
        ]
        self.workloads += self.fast_producers
        for producer in self.fast_producers:
            producer.start()
        for file in FAST_WRITE_FILES:
            cluster.crash(self.wait_for_file(file), current)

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

    def roll_back(self, release: str) -> None:
        self.cluster.roll(release)
        for producer in self.fast_producers:
            self.check_topic(producer.topic, 1, producer.done)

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


def run(cluster: Cluster, release: str, current: str, rate: float, fast_writes: bool) -> list[str]:
    """Returns what went wrong."""
    cluster.start_all(release)
    trial = Trial(cluster, release, rate)
    fast_steps: list[Step] = [
        ("fast writes", lambda: trial.use_fast_writes(current)),
        ("lower the storage level", lambda: trial.end_fast_writes(current)),
    ]
    steps: list[Step] = [
        ("load on the release", lambda: until("records are written", lambda: any(trial.written()))),
        ("upgrade", lambda: cluster.roll(current)),
        *(fast_steps if fast_writes else []),
        ("rollback", lambda: trial.roll_back(release)),
        ("second upgrade", lambda: cluster.roll(current)),
        ("raise the levels", lambda: cluster.run(current, "cluster features upgrade --all")),
        ("restart", lambda: cluster.roll(current)),
    ]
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
    except (TimeoutError, KafkaException) as error:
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
    parser.add_argument("--fast-writes", action="store_true", help="use them before the rollback")
    arguments = parser.parse_args()
    directory = pathlib.Path(tempfile.mkdtemp(prefix="milena-upgrade-"))
    cluster = Cluster(directory)
    try:
        release, current = arguments.release, arguments.current
        faults = run(cluster, release, current, arguments.rate, arguments.fast_writes)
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
