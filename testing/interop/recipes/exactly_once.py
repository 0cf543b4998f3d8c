"""Copies the topic `greetings` to `shouts` in upper case, exactly once, until Ctrl-C."""

import signal
import sys
import threading
import uuid

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

stopping = threading.Event()
signal.signal(signal.SIGINT, lambda *_: stopping.set())

producer = Producer(
    {
        "bootstrap.servers": sys.argv[1],
        "transactional.id": f"shouters-{uuid.uuid4()}",
        "transaction.timeout.ms": 10_000,
    }
)
consumer = Consumer(
    {
        "bootstrap.servers": sys.argv[1],
        "group.id": "shouters",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "isolation.level": "read_committed",
        "session.timeout.ms": 10_000,
    }
)
# The greetings of the next transaction, by partition.
batch: dict[int, list[Message]] = {}


def on_revoke(_: Consumer, partitions: list[TopicPartition]) -> None:
    """Leaves the greetings of these partitions to their next owner."""
    for it in partitions:
        batch.pop(it.partition, None)


def fill_batch() -> None:
    batch.clear()
    for _ in range(500):
        greeting = consumer.poll(0 if batch else 1)
        if greeting is None:
            return
        if error := greeting.error():
            if error.fatal():
                raise KafkaException(error)
            print(error.str(), file=sys.stderr)
        else:
            batch.setdefault(greeting.partition() or 0, []).append(greeting)


def process_batch() -> None:
    member = consumer.consumer_group_metadata()
    offsets = consumer.position([TopicPartition("greetings", it) for it in batch])
    producer.begin_transaction()
    for greetings in batch.values():
        for greeting in greetings:
            producer.produce("shouts", (greeting.value() or b"").upper())
    producer.send_offsets_to_transaction(offsets, member)
    producer.commit_transaction()


def rewind() -> None:
    for partition, greetings in batch.items():
        consumer.seek(TopicPartition("greetings", partition, greetings[0].offset() or 0))


with consumer:
    producer.init_transactions()
    consumer.subscribe(["greetings"], on_revoke=on_revoke)
    while not stopping.is_set():
        fill_batch()
        try:
            if batch:
                process_batch()
        except KafkaException as failure:
            if not failure.args[0].txn_requires_abort():
                raise
            producer.abort_transaction()
            print(f"aborted: {failure}", file=sys.stderr)
            rewind()
