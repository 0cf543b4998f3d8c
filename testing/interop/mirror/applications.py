"""The applications that move, and what they have written and read.

Each program takes the brokers and a first number. It writes consecutive numbers to the topic of its
name until one is rejected, and reads the topic in one group for each isolation level. It prints
`acked N`, `failed N`, `read_committed N` and `read_uncommitted N`. When its input ends, the
consumers commit and leave, and the producer writes a few more records, so that they have lag.
"""

import collections
import os
import subprocess
import sys
import uuid
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition

from launcher import check, until

from .brokers import Cluster, java_command

CLIENTS = ["java", "librdkafka", "franz-go"]
ISOLATION_LEVELS = ["read_committed", "read_uncommitted"]
STREAMS_OUTPUT = "counted"
PARTITIONS = 3
# How the ids of the groups begin with which the tests read topics.
AUDIT_PREFIX = "audit-"


def java_program(*arguments: str) -> list[str]:
    return java_command("CLASS_PATH_4_4", "MovingClients", *arguments)


class Applications:
    """One run of all programs against one cluster."""

    def __init__(self, cluster: Cluster, first: int) -> None:
        self.directory, self.first = cluster.directory, first
        arguments = [cluster.address(), str(first)]
        commands = {
            "java": java_program("clients", *arguments, str(self.directory / "streams")),
            "librdkafka": [sys.executable, "-m", "mirror.rdkafka_client", *arguments],
            "franz-go": [os.environ["FRANZ_GO_CLIENT"], *arguments],
        }
        self.programs = {}
        for client, command in commands.items():
            log = self.directory / f"{client}.log"
            with self.output(client).open("wb") as output, log.open("wb") as errors:
                guarded = ["setpriv", "--pdeathsig", "KILL", *command]
                self.programs[client] = subprocess.Popen(
                    guarded, stdin=subprocess.PIPE, stdout=output, stderr=errors
                )

    def output(self, client: str) -> Path:
        return self.directory / f"{client}.out"

    def numbers(self, client: str, event: str) -> list[int]:
        lines = self.output(client).read_text().split("\n")[:-1]
        return [int(line.split()[1]) for line in lines if line.startswith(f"{event} ")]

    def wait_for_progress(self, count: int) -> None:
        """Waits until each consumer has read a record that is `count` after the latest one."""
        targets = {it: max(self.numbers(it, "acked"), default=self.first) + count for it in CLIENTS}
        for client, target in targets.items():
            for level in ISOLATION_LEVELS:
                self.wait_until_read(client, level, {target})

    def wait_until_read(self, client: str, level: str, numbers: set[int]) -> None:
        what = f"{client} has read on {self.directory.name} with {level}"
        until(what, lambda: numbers <= set(self.numbers(client, level)), pause=0.3)

    def stop(self) -> None:
        for program in self.programs.values():
            assert program.stdin
            program.stdin.close()
        codes = [program.wait(120) for program in self.programs.values()]
        check(f"the applications on {self.directory.name} stop", [0] * len(codes), codes)


def read_committed(cluster: Cluster, topic: str, partitions: int) -> list[tuple[str, str]]:
    """Returns the keys and values of a topic, in the order of each partition."""
    consumer = Consumer(
        {
            "bootstrap.servers": cluster.address(),
            "group.id": f"{AUDIT_PREFIX}{uuid.uuid4()}",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 20,
            "log_level": 4,
        }
    )
    consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in range(partitions)])
    records, unfinished = [], set(range(partitions))
    while unfinished:
        message = consumer.poll(60)
        if message is None:
            raise TimeoutError(f"{topic} has no end on {cluster.directory.name}")
        if (error := message.error()) is None:
            records.append(((message.key() or b"").decode(), (message.value() or b"").decode()))
        elif error.code() == KafkaError._PARTITION_EOF:
            unfinished.discard(message.partition() or 0)
        else:
            raise KafkaException(error)
    consumer.close()
    return records


def differences(expected: list[int], actual: list[int]) -> dict[str, list[int]]:
    wanted, found = collections.Counter(expected), collections.Counter(actual)
    sides = {"lost": wanted - found, "repeated or unexpected": found - wanted}
    return {name: sorted(numbers)[:20] for name, numbers in sides.items() if numbers}


def streams_output(cluster: Cluster) -> list[tuple[str, int, int]]:
    """Returns the last digit, its count and the number of each result."""
    records = read_committed(cluster, STREAMS_OUTPUT, PARTITIONS)
    return [(digit, int(value.split()[0]), int(value.split()[1])) for digit, value in records]


def check_exactly_once(destination: Cluster, before: Applications, after: Applications) -> None:
    """Checks the stopped applications. The consumers have lag only in the last records."""
    for client in CLIENTS:
        stored = [int(value) for _, value in read_committed(destination, client, PARTITIONS)]
        acked = before.numbers(client, "acked") + after.numbers(client, "acked")
        check(f"{client}: no write to Milena fails", [], after.numbers(client, "failed"))
        name = f"{client}: Milena has each of {len(acked)} acknowledged records once"
        check(name, {}, differences(acked, stored))
        for level in ISOLATION_LEVELS:
            read = before.numbers(client, level) + after.numbers(client, level)
            check_processed(f"{client} with {level}", stored, read, after.first)
        if client == "java":
            results = streams_output(destination)
            check_processed("Streams", stored, [number for *_, number in results], after.first)
            counts: collections.Counter[str] = collections.Counter()
            wrong = []
            for digit, count, number in results:
                counts[digit] += 1
                if count != counts[digit]:
                    wrong.append(number)
            check("Streams continues its counts", [], wrong[:20])


def check_processed(reader: str, stored: list[int], read: list[int], first: int) -> None:
    """All records up to some after the switch must have been read, and none twice."""
    seen = set(read)
    expected = [number for number in stored if number < first + 100 or number in seen]
    check(f"{reader} loses and repeats none of {len(read)}", {}, differences(expected, read))
