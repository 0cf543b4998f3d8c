"""Known traffic for the dashboards."""

import time

from confluent_kafka import Consumer, Producer, TopicPartition

from applications.cluster import client_settings
from launcher import check, until

PARTITIONS = 6
RECORD_BYTES = 1000
AGE_SECONDS = 3600
# The following are for each partition.
RECORDS = 100
COMMITTED = 40


def produce(topic: str, partitions: int) -> None:
    producer = Producer(client_settings({"enable.idempotence": True}))
    timestamp = int((time.time() - AGE_SECONDS) * 1000)
    for partition in list(range(partitions)) * RECORDS:
        producer.produce(topic, bytes(RECORD_BYTES), partition=partition, timestamp=timestamp)
    check(f"{topic} is written", 0, producer.flush(60))


def read_without_committing(group: str) -> Consumer:
    """Reads all of `orders`, and stays in the group."""
    settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer(client_settings(settings))
    consumer.subscribe(["orders"])
    for _ in range(PARTITIONS * RECORDS):
        until("a record arrives", lambda: consumer.poll(1))
    return consumer


def commit(group: str, offset: int) -> None:
    consumer = Consumer(client_settings({"group.id": group}))
    offsets = [TopicPartition("orders", index, offset) for index in range(PARTITIONS)]
    consumer.commit(offsets=offsets, asynchronous=False)
    consumer.close()
