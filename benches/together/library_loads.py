"""Loads with librdkafka. A record's key says when it was due, unless the topic is compacted."""

import random
import struct
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from itertools import count, cycle
from threading import Lock
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer
from counts.batches import event

from .clusters import READY_SECONDS, Cluster
from .meter import Control, Schedule

POLL_SECONDS = 0.05
QUEUE_SECONDS = 3
STAMP = struct.Struct("d")
# More than a compressor's window would hold.
DISTINCT_BYTES = 4 << 20


@dataclass(frozen=True)
class Stream:
    """Batches of JSON records, to each partition in turn."""

    topic: str
    partitions: int
    batches_per_second: float
    batch_records: int
    value_bytes: int
    keys: int = 0
    """The number of distinct keys, for a compacted topic."""
    settings: Mapping[str, object] = field(default_factory=dict)

    @property
    def per_second(self) -> float:
        return self.batches_per_second * self.batch_records


def client_settings(cluster: Cluster, settings: Mapping[str, object]) -> dict[str, Any]:
    return {**cluster.librdkafka_settings(), **settings}


def produce(cluster: Cluster, stream: Stream, control: Control) -> None:
    """Sends on schedule, idempotently and with acks=all, and times each batch."""
    producer = Producer(client_settings(cluster, {"enable.idempotence": True, **stream.settings}))
    generator, size = random.Random(0), stream.value_bytes
    values = cycle([event(generator, size) for _ in range(min(DISTINCT_BYTES // size, 5000))])
    keys, partitions = cycle(b"%d" % it for it in range(stream.keys)), count()

    def delivered(due_at: float, error: KafkaError | None, _: Message) -> None:
        if error:
            raise KafkaException(error)
        control.complete(due_at, stream.batch_records)

    def send(due_at: float) -> None:
        partition, stamp = next(partitions) % stream.partitions, STAMP.pack(due_at)
        for _ in range(stream.batch_records - 1):
            producer.produce(stream.topic, next(values), next(keys, stamp), partition)
        done = partial(delivered, due_at)
        producer.produce(stream.topic, next(values), next(keys, stamp), partition, on_delivery=done)

    # Connecting is no part of the load.
    send(0)
    producer.flush(READY_SECONDS)
    schedule = Schedule(control, stream.batches_per_second)
    while not control.should_stop():
        # The client waits rather than fill its queue, and leaves little from a faster warm-up.
        is_full = len(producer) * control.speed.value > QUEUE_SECONDS * stream.per_second
        due_at = None if is_full else schedule.advance()
        producer.poll(POLL_SECONDS if due_at is None else 0)
        if due_at is not None:
            # A shorter timeout would be rounded to none.
            while (left := due_at - time.monotonic()) > 0:
                producer.poll(max(left, 0.001))
            send(due_at)
    producer.flush(10)


def consume(
    cluster: Cluster, topic: str, group: str, settings: Mapping[str, object], control: Control
) -> None:
    """Reads a topic as the only member of a group, and times each batch from when it was due."""
    # By default, a full queue stops fetching for a second.
    defaults = {"group.id": group, "auto.offset.reset": "earliest", "fetch.queue.backoff.ms": 5}
    consumer = Consumer(client_settings(cluster, {**defaults, **settings}))
    consumer.subscribe([topic])
    is_paused, previous = False, None
    while not control.should_stop():
        if is_paused != (not control.speed.value):
            is_paused = not is_paused
            (consumer.pause if is_paused else consumer.resume)(consumer.assignment())
        message = consumer.poll(POLL_SECONDS)
        if message is None or message.error():
            continue
        key = message.key()
        if key != previous and key and len(key) == STAMP.size:
            control.complete(STAMP.unpack(key)[0], 0)
        control.count.value += 1
        previous = key
    consumer.close()


@dataclass(frozen=True)
class Transactions:
    """Each writes a record of 100 bytes to `width` partitions. librdkafka uses version 1."""

    topic: str
    partitions: int
    width: int
    producers: int
    per_second: float = 0
    """Of all producers. With 0, they do not pause."""


def transact(cluster: Cluster, load: Transactions, control: Control) -> None:
    counting = Lock()

    def connect(number: int) -> Producer:
        # A commit that meets the previous one's markers is retried after this backoff.
        settings = {"transactional.id": f"{load.topic}-{number}", "retry.backoff.ms": 10}
        producer = Producer(client_settings(cluster, settings))
        producer.list_topics(load.topic, READY_SECONDS)
        producer.init_transactions(READY_SECONDS)
        return producer

    def commit(number: int, producer: Producer) -> None:
        schedule = Schedule(
            control, (load.per_second or 1e9) / load.producers, number / load.producers
        )
        while not control.should_stop():
            if (due_at := schedule.advance()) is None:
                time.sleep(POLL_SECONDS)
                continue
            time.sleep(max(0, due_at - time.monotonic()))
            began_at = time.monotonic()
            producer.begin_transaction()
            for partition in range(number, number + load.width):
                producer.produce(load.topic, bytes(100), None, partition % load.partitions)
            producer.commit_transaction(READY_SECONDS)
            with counting:
                control.complete(began_at)

    with ThreadPoolExecutor(load.producers) as pool:
        numbers = range(load.producers)
        list(pool.map(commit, numbers, list(pool.map(connect, numbers))))
