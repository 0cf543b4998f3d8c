"""Writes jobs in all five codecs, and reads topics as an ordinary consumer."""

import itertools
import random
import sys
import threading
from collections.abc import Iterator
from contextlib import closing

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from .history import DELIVERY_LIMIT, TOPIC, Job, Place, Record, now
from .workers import decode

PARTITIONS = 3
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
KEYS = [None, None, "", *(f"key-{index}" for index in range(20))]
BURST = 20
TIMEOUT_SECONDS = 120
# It makes each batch worth compressing, and must be in each copy.
PADDING = ("padding", b"x" * 100)


def random_job(serial: int, chance: random.Random) -> Job:
    delay_ms = chance.choices([None, -1000, 3000, 15_000], [800, 20, 175, 5])[0]
    due_ms = now() // 1000 + int(chance.random() * delay_ms) if delay_ms else 0
    releases = chance.choices([0, 1, 3, DELIVERY_LIMIT], [900, 78, 20, 2])[0]
    return Job(serial, due_ms * 1000, releases, "reject" if chance.random() < 0.05 else "accept")


def produce(
    addresses: str, rate: int, seed: int, stop: threading.Event
) -> list[tuple[Place, Record]]:
    """Sends `rate` records a second until `stop` is set, and returns the acknowledged ones."""
    chance, serials = random.Random(seed), itertools.count()
    acknowledged: list[tuple[Place, Record]] = []

    def note(error: KafkaError | None, message: Message) -> None:
        if error:
            sys.exit(f"failed: a record was rejected: {error}")
        acknowledged.append(decode(message))

    settings = {"bootstrap.servers": addresses, "enable.idempotence": True, "log_level": 0}
    settings["reconnect.backoff.max.ms"] = 300
    producers = [Producer({**settings, "compression.type": codec}) for codec in CODECS]
    while not stop.wait(BURST / rate):
        producer, partition = chance.choice(producers), chance.randrange(PARTITIONS)
        for serial in itertools.islice(serials, BURST):
            job = random_job(serial, chance)
            headers: list[tuple[str, str | bytes | None]] = [PADDING]
            if job.due_at:
                headers.append(("milena.deliver.at", str(job.due_at // 1000)))
            key = chance.choice(KEYS)
            producer.produce(TOPIC, str(job), key, partition, on_delivery=note, headers=headers)
        producer.poll(0)
    if any(producer.flush(TIMEOUT_SECONDS) for producer in producers):
        sys.exit("failed: a producer cannot write after the last fault")
    return acknowledged


def read(addresses: str, topic: str) -> Iterator[tuple[Place, Record, int]]:
    """Yields every record with its timestamp."""
    settings = {"bootstrap.servers": addresses, "group.id": "reader", "log_level": 0}
    settings |= {"enable.partition.eof": True, "enable.auto.commit": False}
    with closing(Consumer(settings)) as consumer:
        consumer.assign([TopicPartition(topic, index, 0) for index in range(PARTITIONS)])
        ended: set[int | None] = set()
        while len(ended) < PARTITIONS:
            message = consumer.poll(TIMEOUT_SECONDS)
            if message is None:
                sys.exit(f"failed: {topic} cannot be read")
            if (error := message.error()) and error.code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
                continue
            place, record = decode(message)
            if PADDING not in list(message.headers() or []):
                sys.exit(f"failed: {place} of {topic} has lost a header")
            yield place, record, message.timestamp()[1] * 1000
