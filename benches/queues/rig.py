"""Brokers, and the clients that load them."""

import itertools
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from mirror.brokers import Cluster, Kafka, Milena, java_command

from launcher import KAFKA_JVM, scratch_directory

ORDERED = "milena.share.ordering=key"
# Otherwise each new member of Kafka waits five seconds for its partitions.
SETTINGS = {
    "group.share.min.heartbeat.interval.ms": 500,
    "group.share.heartbeat.interval.ms": 500,
    "group.share.assignment.interval.ms": 0,
}
GROUP_NAMES = (f"group-{index}" for index in itertools.count())


@contextmanager
def milena(binary: str, size: int = 1) -> Iterator[Milena]:
    with scratch_directory("queues-") as it, Milena(binary, it / "milena", size, False) as cluster:
        yield cluster.start(SETTINGS, has_http=True)


@contextmanager
def kafka(binary: str) -> Iterator[Kafka]:
    with scratch_directory("queues-") as it, Kafka(binary, it / "kafka", 1, False) as cluster:
        yield cluster.start("4.4", SETTINGS, KAFKA_JVM)


def new_group(cluster: Cluster, *settings: str) -> str:
    group, changes = next(GROUP_NAMES), ["share.auto.offset.reset=earliest", *settings]
    cluster.run(f"group config {group} --set {' --set '.join(changes)}")
    return group


def pull(**options: object) -> list[float]:
    """Runs the Go program in `pull`, and returns the numbers that it prints."""
    command = ["go", "run", "-mod=readonly", "."]
    command += (f"-{name}={value}" for name, value in options.items())
    output = subprocess.check_output(command, cwd=Path(__file__).with_name("pull"))
    return [float(word) for word in output.split()]


class JavaLoad:
    """One JVM for all parts, so that it is warm. QueueLoad.java describes its commands."""

    def __init__(self, codec: str) -> None:
        jvm = ["-XX:+UseSerialGC", "-Xms512m", "-Xmx1g"]
        command = java_command("CLASS_PATH_4_4", "QueueLoad", options=jvm)
        self.codec = codec
        self.process = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", *command],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def call(self, command: str, cluster: Cluster, topic: str, **options: object) -> list[float]:
        """Starts a command, and returns its first result."""
        options |= {"command": command, "address": cluster.address(), "topic": topic}
        words = (f"{name}={value}" for name, value in options.items())
        print(*words, file=self.process.stdin, flush=True)
        return self.result()

    def result(self) -> list[float]:
        assert self.process.stdout
        if not (line := self.process.stdout.readline()):
            sys.exit("failed: the Java clients have exited")
        return [float(word) for word in line.split()]

    def fill(self, cluster: Cluster, topic: str, **options: object) -> None:
        """Creates a topic with one partition, and fills it."""
        schedule = "--config milena.schedule.max.ms=86400000" if "due" in options else ""
        cluster.run(f"topic create {topic} -p 1 {schedule}")
        self.call("fill", cluster, topic, codec=self.codec, **options)
