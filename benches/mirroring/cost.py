"""CPU time and lag of a link, and of MirrorMaker 2 with its destination, from the same source.

Each cluster is one node. CPU time is measured in one window and lag in the next, since the probe
costs CPU time too. The lag runs from the source's acknowledgement of a record until the
destination's high watermark has passed it.
"""

import contextlib
import shutil
import time
from argparse import Namespace
from pathlib import Path

from mirror.brokers import Cluster, Kafka, Milena, java_command
from mirror.protocol import encode_batch
from workloads.usage import machine_cpu_seconds

from launcher import KAFKA_JVM, Process, until, write_properties

from .probes import (
    PARTITIONS,
    RECORD_BYTES,
    TOPIC,
    create_link,
    create_topic,
    format_delays,
    load,
    measure_delays,
    record_count,
)

LINK_WARM_UP_SECONDS = 3
# Trimmed records are deleted at once.
SETTINGS = {"log.initial.task.delay.ms": 1000, "log.retention.check.interval.ms": 1000}


def start_mirror_maker(source: Kafka, destination: Kafka) -> Process:
    internal_topics = ["checkpoints.topic", "heartbeats.topic", "offset-syncs.topic"]
    internal_topics += ["offset.storage", "status.storage", "config.storage"]
    settings = {
        "clusters": "a,b",
        "a.bootstrap.servers": source.address(),
        "b.bootstrap.servers": destination.address(),
        "a->b.enabled": "true",
        "a->b.topics": TOPIC,
        "b->a.emit.heartbeats.enabled": "false",
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "replication.factor": 1,
        **{f"{topic}.replication.factor": 1 for topic in internal_topics},
        "sync.topic.acls.enabled": "false",
        "tasks.max": 2,
        # In its favour: the default of 16 KiB takes many more requests.
        "b.producer.batch.size": 256 << 10,
        "b.producer.send.buffer.bytes": -1,
        "a.consumer.receive.buffer.bytes": -1,
    }
    file = write_properties(destination.directory / "mm2.properties", settings)
    main = "org.apache.kafka.connect.mirror.MirrorMaker"
    command = java_command("CLASS_PATH_MM2", main, file, "--clusters", "b", options=KAFKA_JVM)
    return destination.launch(2, command)


def measure_lag(source: Cluster, destination: Cluster, seconds: int) -> list[float]:
    batch = encode_batch(b"probe")
    with (
        contextlib.closing(source.connect()) as writer,
        contextlib.closing(destination.connect()) as reader,
    ):

        def write(number: int) -> tuple[int, int]:
            partition = number % len(PARTITIONS)
            return partition, writer.produce(TOPIC, [partition], batch)[partition] + 1

        return measure_delays(seconds, write, lambda partitions: reader.offsets(TOPIC, partitions))


def wait_until_copied(source: Cluster, destination: Cluster) -> None:
    # The probe compares offsets, which are equal as long as MirrorMaker repeats no record.
    until("all records are copied once", lambda: record_count(source) == record_count(destination))


def measure(
    name: str, options: Namespace, source: Cluster, destination: Cluster, copiers: list[Process]
) -> float:
    """Prints the results, and returns the copiers' CPU seconds per GiB."""

    def counters() -> list[float]:
        processes = (it.cpu_seconds() for it in [source.nodes[1], *copiers])
        return [time.monotonic(), record_count(destination), machine_cpu_seconds(), *processes]

    with load(source, options.rate, options.producer):
        time.sleep(LINK_WARM_UP_SECONDS)
        first = counters()
        time.sleep(options.seconds)
        changes = (end - start for start, end in zip(first, counters(), strict=True))
        delays = measure_lag(source, destination, options.seconds)
    wait_until_copied(source, destination)
    seconds, records, machine, at_source, *used = changes
    gib = records * RECORD_BYTES / (1 << 30)
    parts = " + ".join(f"{it / gib:.2f}" for it in used)
    print(
        f"{name}: {records * RECORD_BYTES / seconds / 1e6:.1f} MB/s; {parts} CPU s/GiB "
        f"(source {at_source / gib:.2f}; {machine / seconds:.2f} cores busy); "
        f"lag {format_delays(delays)}"
    )
    return sum(used) / gib


def trim(*clusters: Cluster) -> None:
    for cluster in clusters:
        cluster.run(f"topic trim {TOPIC} --all --yes")


def measure_mirror_maker(options: Namespace, source: Kafka, directory: Path) -> float:
    with Kafka(options.binary, directory / "mm2", 1, is_secure=False) as destination:
        destination.start("4.4", SETTINGS, KAFKA_JVM)
        mirror_maker = start_mirror_maker(source, destination)
        source.run(f"topic produce {TOPIC}", "first\n")
        wait_until_copied(source, destination)
        with load(source, options.rate, options.producer):
            time.sleep(options.warm_up)
        wait_until_copied(source, destination)
        trim(source, destination)
        copiers = [mirror_maker, destination.nodes[1]]
        cost = measure("Kafka, MirrorMaker 2 + Kafka", options, source, destination, copiers)
        trim(source)
    shutil.rmtree(destination.directory)
    return cost


def measure_link(name: str, options: Namespace, source: Cluster, directory: Path) -> float:
    with Milena(options.binary, directory / "link", 1, is_secure=False) as destination:
        create_link(destination.start(), source.address(), f"--topics {TOPIC}")
        cost = measure(name, options, source, destination, [destination.nodes[1]])
    shutil.rmtree(destination.directory)
    return cost


def measure_cost(options: Namespace, directory: Path) -> None:
    if "kafka" in options.sources:
        with Kafka(options.binary, directory / "kafka", 1, is_secure=False) as kafka:
            create_topic(kafka.start("4.4", SETTINGS, KAFKA_JVM))
            theirs = measure_mirror_maker(options, kafka, directory)
            ours = measure_link("Kafka, Milena", options, kafka, directory)
            print(f"MirrorMaker 2 and its destination take {theirs / ours:.1f} times the CPU time")
        shutil.rmtree(kafka.directory)
    if "milena" in options.sources:
        with Milena(options.binary, directory / "milena", 1, is_secure=False) as milena:
            create_topic(milena.start())
            measure_link("Milena, Milena", options, milena, directory)
