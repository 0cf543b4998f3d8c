"""The input and the output of the applications."""

import json
from collections import Counter
from collections.abc import Hashable, Iterable

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from applications.cluster import client_settings
from launcher import check, until

PARTITIONS = 3
TIMEOUT_SECONDS = 120


class Orders:
    """Writes numbered records to `orders`, between aborted ones that must not appear anywhere."""

    def __init__(self) -> None:
        self.values: list[str] = []
        self.producer = Producer(client_settings({"transactional.id": "orders"}))
        self.producer.init_transactions(TIMEOUT_SECONDS)

    def write(self) -> None:
        self.send([json.dumps({"id": -1})] * PARTITIONS)
        self.producer.abort_transaction(TIMEOUT_SECONDS)
        values = [json.dumps({"id": len(self.values) + n}) for n in range(30)]
        self.send(values)
        self.producer.commit_transaction(TIMEOUT_SECONDS)
        self.values += values

    def send(self, values: list[str]) -> None:
        self.producer.begin_transaction()
        for index, value in enumerate(values):
            self.producer.produce("orders", value, partition=index % PARTITIONS)
        self.producer.flush(TIMEOUT_SECONDS)


class Output:
    """Follows a topic from its start."""

    def __init__(self, topic: str, isolation: str = "read_committed") -> None:
        settings = {"group.id": "output", "enable.auto.commit": False, "isolation.level": isolation}
        self.consumer = Consumer(client_settings(settings))
        until(f"{topic} exists", lambda: topic in self.consumer.list_topics().topics, 300, 1)
        self.consumer.assign(
            [TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(PARTITIONS)]
        )
        self.values: list[str] = []

    def read(self) -> list[str]:
        """Returns all values so far, without tombstones."""
        while messages := self.consumer.consume(10_000, 0.1):
            values = (it.value() for it in messages if not it.error())
            self.values += [value.decode() for value in values if value]
        return self.values


def check_each_once(what: str, expected: Iterable[Hashable], actual: Iterable[Hashable]) -> None:
    wanted, found = Counter(expected), Counter(actual)
    differences = {"missing": list(wanted - found)[:20], "extra": list(found - wanted)[:20]}
    check(f"{what}: each of {wanted.total()} once", {"missing": [], "extra": []}, differences)
