"""How long writers wait in a promotion and in a failover between two Milena clusters.

The writer has no retry backoff and needs no metadata, so the times are the clusters' alone.
"""

import contextlib
import itertools
import shutil
import subprocess
import time
from argparse import Namespace
from pathlib import Path

from mirror.brokers import Milena
from mirror.protocol import encode_batch

from .probes import LINK, create_link

TOPIC_PARTITIONS = 500
RETRY_SECONDS = 0.005
TIMEOUT_SECONDS = 120


class Writer:
    """Offers each write to the brokers of a cluster in turn."""

    def __init__(self, cluster: Milena, topics: dict[str, int]) -> None:
        self.connections = [cluster.connect(node) for node in cluster.ids]
        self.topics, self.batch = topics, encode_batch(b"record")

    def close(self) -> None:
        for connection in self.connections:
            connection.close()

    def write(self, topic: str, partitions: set[int]) -> set[int]:
        """Returns the partitions that have rejected the record."""
        for connection in self.connections:
            if partitions:
                partitions = partitions - set(connection.produce(topic, partitions, self.batch))
        return partitions

    def write_when_open(self, topic: str, partitions: set[int]) -> float:
        """Returns the time of the last acknowledgement."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while partitions := self.write(topic, partitions):
            if time.monotonic() > deadline:
                raise TimeoutError(f"{len(partitions)} partitions of {topic} reject writes")
            time.sleep(RETRY_SECONDS)
        return time.monotonic()

    def write_first(self) -> float:
        return self.write_when_open(next(iter(self.topics)), {0})

    def write_everywhere(self) -> float:
        return max(self.write_when_open(it, set(range(size))) for it, size in self.topics.items())

    def write_until_rejected(self) -> float:
        """Writes to one partition after another. Returns the time of the last acknowledgement."""
        start = acknowledged = time.monotonic()
        keys = [(topic, {it}) for topic, size in self.topics.items() for it in range(size)]
        for topic, partition in itertools.cycle(keys):
            if self.write(topic, partition):
                break
            acknowledged = time.monotonic()
            if acknowledged > start + TIMEOUT_SECONDS:
                raise TimeoutError("the source is not fenced")
            time.sleep(RETRY_SECONDS)
        return acknowledged


def time_switch(verb: str, source: Milena, destination: Milena, topics: dict[str, int]) -> str:
    with (
        contextlib.closing(Writer(source, topics)) as old,
        contextlib.closing(Writer(destination, topics)) as new,
    ):
        if verb == "failover":
            source.kill()
        started = stopped = time.monotonic()
        words = destination.command(f"mirror {verb} {LINK} --yes")
        with subprocess.Popen(
            words, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL
        ) as command:
            if verb == "promote":
                stopped = old.write_until_rejected()
            first, last = new.write_first(), new.write_everywhere()
        ended = time.monotonic()
        if command.returncode != 0:
            raise subprocess.CalledProcessError(command.returncode, words)
        again = new.write_everywhere() - ended
    since = "the source's last write" if verb == "promote" else "the command's start"
    return (
        f"first write {first - stopped:.2f} s and all partitions {last - stopped:.2f} s after "
        f"{since} (the command ends within {ended - started:.2f} s; "
        f"another write to all takes {again:.2f} s)"
    )


def measure_partitions(options: Namespace, directory: Path, count: int) -> None:
    starts = range(0, count, TOPIC_PARTITIONS)
    topics = {f"part-{start}": min(TOPIC_PARTITIONS, count - start) for start in starts}
    with Milena(options.binary, directory / "source", options.nodes, is_secure=False) as source:
        source.start()
        for topic, size in topics.items():
            source.run(f"topic create {topic} --partitions {size}")
        with contextlib.closing(Writer(source, topics)) as writer:
            writer.write_everywhere()
        for verb in ("promote", "failover"):
            with Milena(options.binary, directory / verb, options.nodes, False) as destination:
                create_link(destination.start(), source.address())
                result = time_switch(verb, source, destination, topics)
                print(f"{verb}, {count} partitions, {options.nodes} nodes each: {result}")
            shutil.rmtree(destination.directory)
            if verb == "promote":
                source.run("mirror release --yes")
    shutil.rmtree(source.directory)


def measure_switch(options: Namespace, directory: Path) -> None:
    for count in options.partitions.split(","):
        measure_partitions(options, directory, int(count))
