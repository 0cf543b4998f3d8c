"""The rows in which two nodes must continue without a third, whose disk has a fault."""

import contextlib
import math
import time
from dataclasses import replace

from .client import Sample, Stream
from .clusters import Cluster
from .disks import check
from .node_faults import SETTLE_SECONDS, VERSIONS
from .report import Measurement
from .trial import Trial

FAULTY_NODE = 3
HANG_SECONDS, SLOW_SECONDS = 12, 20
NEW_PRODUCERS = 12
NORMAL_MS = 100


def check_in_sync(cluster: Cluster, topic: str) -> None:
    partitions = cluster.partitions(topic).values()
    is_ready = all(FAULTY_NODE in it.isr and it.leader == it.replicas[0] for it in partitions)
    check(is_ready, "a replica was demoted before the fault")


def note_roles(trial: Trial, topic: str) -> None:
    partitions = trial.cluster.partitions(topic).values()
    led = sum(it.leader == FAULTY_NODE for it in partitions)
    in_sync = sum(FAULTY_NODE in it.isr for it in partitions)
    trial.note(f"In the end, the node led {led} partitions, and was in {in_sync} ISRs.")


def freeze_follower(trial: Trial) -> None:
    """A follower's disk is frozen for 14 s at 5 MB/s, by default with 8 runtime threads."""
    cluster, topic = trial.cluster, "followed"
    cluster.create_topic(topic, [[1, 2, 3]] * 2)
    streams = [
        Stream("Produce", 25, topic=topic, partition=it, value_bytes=100_000) for it in (0, 1)
    ]
    # The follower has clients of its own.
    streams += [replace(VERSIONS, node=FAULTY_NODE)] * 4
    with trial.load(streams, warm_up_seconds=2), trial.window() as window:
        check_in_sync(cluster, topic)
        with cluster.disks[FAULTY_NODE][0].frozen():
            time.sleep(14)
            note_roles(trial, topic)
        time.sleep(SETTLE_SECONDS)
    trial.record_longest("Produce", [window], 2000)
    longest_ms = trial.latency(VERSIONS.name, [window]).max_ms
    trial.note(f"The follower's own longest ApiVersions took {longest_ms:,.0f} ms.")


def hang_node(trial: Trial) -> None:
    """A node's file system hangs for 12 s, by default with 16 runtime threads."""
    cluster, topic = trial.cluster, "hung"
    cluster.create_topic(topic, cluster.even_assignment(3))
    running = [Stream("Produce", 5, topic=topic, partition=it) for it in range(3)]
    # They start at each node in turn, and write to the partition that the hung node led.
    name = "Produce by new clients"
    new = [
        Stream(name, 2, topic=topic, partition=2, node=it % 3 + 1, delay_seconds=1 + it / 3)
        for it in range(NEW_PRODUCERS)
    ]
    with trial.load(running), trial.window() as window, trial.load(new, warm_up_seconds=0):
        check_in_sync(cluster, topic)
        with cluster.disks[FAULTY_NODE][0].frozen():
            claim = watch_claim_to_lead(cluster, topic)
            note_roles(trial, topic)
    for stream in ("Produce", name):
        trial.record_longest(stream, [window], 7000)
    trial.record(Measurement("Names itself as leader for", claim.ms / 1000, "s", 7), [claim])


def watch_claim_to_lead(cluster: Cluster, topic: str) -> Sample:
    """Returns the period until the hung node last named itself as a leader."""
    began_at = claimed_at = time.monotonic()
    while time.monotonic() < began_at + HANG_SECONDS:
        with contextlib.suppress(OSError):
            partitions = cluster.partitions(topic, FAULTY_NODE, seconds=0.5)
            if any(it.leader == FAULTY_NODE for it in partitions.values()):
                claimed_at = time.monotonic()
        time.sleep(0.1)
    return Sample(began_at, done_at=claimed_at if claimed_at < time.monotonic() - 1 else math.inf)


def slow_syncs(trial: Trial) -> None:
    """One node's syncs take 2 s for 20 s, while a topic has flush.messages=1."""
    cluster, topic = trial.cluster, "synced"
    cluster.create_topic(topic, cluster.even_assignment(3), {"flush.messages": 1})
    with trial.load([Stream("Produce", 5, topic=topic, partition=it) for it in range(3)]):
        rest = trial.observe(2)
        check_in_sync(cluster, topic)
        with trial.window() as window, cluster.disks[FAULTY_NODE][0].slowed() as sync:
            time.sleep(SLOW_SECONDS)
            note_roles(trial, topic)
    baseline, latency = trial.latency("Produce", [rest]), trial.latency("Produce", [window])
    normal_ms = max(NORMAL_MS, 2 * baseline.max_ms)
    trial.note(f"A sync took {sync.result():.1f} s. Up to {normal_ms:.0f} ms count as normal.")
    slow = [it for it in trial.sent_in("Produce", [window]) if it.ms > normal_ms]
    seconds = max((it.done_at - window.began_at for it in slow), default=0)
    seconds = seconds if seconds < SLOW_SECONDS else math.inf
    trial.record(Measurement("Produce: slow for", seconds, "s", 15, latency, baseline), slow)
