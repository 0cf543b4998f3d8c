"""The rows in which the cluster's own work must not delay producers."""

import json
import math
import os
import shutil
import time

from workloads.usage import device_bytes

from launcher import until

from . import messages
from .client import Stream
from .clusters import Cluster, Kafka, Milena
from .disks import check
from .node_faults import GOAL_MS
from .trial import Trial, Window

MOVED_MEGABYTES, MOVED_PARTITIONS = 480, 24
SEGMENT_BYTES = 32 << 20
# The first pass starts this long after the node.
SCRUB_SETTINGS = {"milena.log.scrub.interval.ms": 12_000}
SCRUBBED_BYTES = "milena_log_scrubbed_bytes"
BATCH_BYTES = 50_000


def producers(name: str, topic: str, partitions: int, per_second: float) -> list[Stream]:
    return [
        Stream(name, per_second / partitions, topic=topic, partition=it) for it in range(partitions)
    ]


def move_replicas(trial: Trial) -> None:
    """The balancer spreads a topic of 480 MB from two nodes over three."""
    cluster, names = trial.cluster, ("Produce to the moved topic", "Produce to another topic")
    trial.sample_on_idle_cores()
    cluster.create_topic("moved", [[2, 3], [3, 2]] * (MOVED_PARTITIONS // 2))
    cluster.create_topic("unmoved", cluster.even_assignment(6))
    trial.fill("moved", MOVED_MEGABYTES)
    # At Milena's rate, three nodes of Kafka saturate two cores.
    rate = 60 if isinstance(cluster, Kafka) else 300
    streams = producers(names[0], "moved", MOVED_PARTITIONS, rate)
    with trial.load(streams + producers(names[1], "unmoved", 6, rate), warm_up_seconds=5):
        # Writes that remain from the fill would raise the baseline.
        cluster.sync_disks()
        before = trial.observe(4)
        with trial.window() as window:
            cluster.spread("moved")
        # The deletion of the old replicas is no part of the baseline.
        time.sleep(1)
        cluster.sync_disks()
        after = trial.observe(4)
    moved = sum(1 in it.isr for it in cluster.partitions("moved").values())
    check(moved >= MOVED_PARTITIONS // 2, f"only {moved} replicas have moved")
    megabytes = moved * MOVED_MEGABYTES // MOVED_PARTITIONS
    trial.note(f"Node 1 received {moved} replicas with {megabytes} MB in {window.seconds:.1f} s.")
    for name in names:
        trial.record_ratio(name, [window], [before, after], 2)


def change_many_partitions(trial: Trial) -> None:
    """10,000 partitions with three replicas are created, written once, and deleted."""
    cluster, count = trial.cluster, trial.cluster.options.partitions
    # Kafka's controller rejects a change of more than 10,000 records.
    parts = math.ceil(count / 5000) if isinstance(cluster, Kafka) else 1
    topics, size = [f"large{it}" for it in range(parts)], count // parts
    creations = [messages.create_request(it, cluster.even_assignment(size), {}) for it in topics]
    cluster.create_topic("other", cluster.even_assignment(6))
    streams = producers("Produce", "other", 6, 60 if isinstance(cluster, Kafka) else 200)

    def measure(case: str, requests: list[messages.Request], replicas: int) -> bool:
        timeout = cluster.options.kafka_timeout if isinstance(cluster, Kafka) else 90
        epoch = quorum_epoch(cluster)
        with trial.load(streams), trial.window() as window:
            for request in requests:
                cluster.change_topic(request)
            response = time.monotonic() - window.began_at
            deadline = window.began_at + timeout
            while (
                left := abs(count_large_logs(cluster) - replicas)
            ) and time.monotonic() < deadline:
                time.sleep(0.5)
            seconds = time.monotonic() - window.began_at
            # Late effects count too, such as the next sync.
            time.sleep(2)
        elections = quorum_epoch(cluster) - epoch
        trial.note(f"The {case} had its response after {response:.2f} s; {elections} elections.")
        trial.note(f"{seconds:.1f} s into the {case}, {left:,} replicas were left to do.")
        trial.record_longest("Produce", [window], GOAL_MS, f", {'unfinished ' * bool(left)}{case}")
        check(not left or isinstance(cluster, Kafka), f"the {case} has not finished")
        return not left

    if measure("creation", creations, size * parts * len(cluster.ids)):
        for topic in topics:
            write_once(cluster, topic, size)
        cluster.sync_disks()
        measure("deletion", [messages.delete_request(topic) for topic in topics], 0)


def quorum_epoch(cluster: Cluster) -> int:
    states = cluster.directory.glob("*/data/__cluster_metadata-0/quorum-state")
    return max(int(json.loads(state.read_text())["leaderEpoch"]) for state in states)


def count_large_logs(cluster: Cluster) -> int:
    """Includes the logs that have been renamed for deletion."""
    names = (name for disks in cluster.disks.values() for name in os.listdir(disks[0].data))
    return sum(name.startswith("large") for name in names)


def write_once(cluster: Cluster, topic: str, partitions: int) -> None:
    empty, batch = set(range(partitions)), messages.batches(500)[0]

    def write() -> bool:
        for node, led in cluster.partitions_by_leader(topic).items():
            if wanted := empty.intersection(led):
                with cluster.connect(node) as connection:
                    empty.difference_update(connection.produce(topic, wanted, batch))
        return not empty

    until(f"each partition of {topic} has a record", write, 60)


def scrub(trial: Trial) -> None:
    """The scrubber reads sealed segments at its default rate."""
    cluster, topic = trial.cluster, "scrubbed"
    assert isinstance(cluster, Milena), "Kafka has no scrubber"
    trial.sample_on_idle_cores()
    cluster.create_topic(topic, [[1]], {"segment.bytes": SEGMENT_BYTES})
    # No segment rolls during the measurement.
    trial.fill(topic, 68)
    disk, rest = cluster.disks[1][0], []

    def has_started() -> bool:
        rest.append(trial.observe(2))
        return cluster.total(SCRUBBED_BYTES) > 0

    with trial.load(producers("Produce", topic, 1, 1000), warm_up_seconds=2):
        until("the scrubber starts", has_started, 40, 0)
        rest.pop()
        check(bool(rest), "the scrubber started before a baseline was measured")
        read_before = device_bytes(disk.path)[0]
        window = trial.observe(10)
        rate = (device_bytes(disk.path)[0] - read_before) / window.seconds / (1 << 20)
        cluster.run("cluster config set milena.log.scrub.bytes.per.second=0")
        time.sleep(0.5)
        scrubbed = cluster.total(SCRUBBED_BYTES)
        rest += [trial.observe(2) for _ in range(3)]
        check(cluster.total(SCRUBBED_BYTES) == scrubbed, "the scrubber ran during the baseline")
    trial.note(f"The scrubber read {rate:.1f} MiB/s from the device.")
    trial.record_ratio("Produce", [window], rest, 1.2)
    check(rate > 1, "the scrubber has hardly read the device")


def upload(trial: Trial) -> None:
    """15 MB/s go in turn to a tiered topic and to one that is not tiered."""
    cluster, names = trial.cluster, ("Produce of 1 kB", "Produce of 50 kB")
    rounds, rate = (1, 200) if isinstance(cluster, Kafka) else (3, 700)
    trial.sample_on_idle_cores()
    for topic, is_tiered in (("local", "false"), ("tiered", "true")):
        settings = {"segment.bytes": SEGMENT_BYTES, "remote.storage.enable": is_tiered}
        cluster.create_topic(topic, [[1]], settings)
        trial.fill(topic, 35)

    def stored_bytes() -> int:
        return shutil.disk_usage(cluster.store).used

    def has_caught_up() -> bool:
        written = sum(map(len, trial.ledger.unread["tiered", 0].values()))
        # Kafka uploads only sealed segments.
        return stored_bytes() >= written - SEGMENT_BYTES * isinstance(cluster, Kafka)

    def measure(topic: str) -> Window:
        until("the uploads have caught up", has_caught_up, 30)
        large = Stream(names[1], 300, topic=topic, value_bytes=BATCH_BYTES)
        with trial.load([Stream(names[0], rate, topic=topic), large]):
            before, window = stored_bytes(), trial.observe(4)
            megabytes = (stored_bytes() - before) / 1e6
        note = f"{megabytes:.0f} MB were uploaded in a period of the {topic} topic"
        check((megabytes > 5) == (topic == "tiered"), note)
        trial.note(f"{note}.")
        return window

    windows = [measure(topic) for topic in ["local", *["tiered", "local"] * rounds]]
    for name in names:
        trial.record_ratio(name, windows[1::2], windows[::2], 1.2)
