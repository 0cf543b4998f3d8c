"""A librdkafka producer with acks=all, and what must hold while it runs and afterwards."""

import threading
import time
from collections.abc import Callable
from functools import partial

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

from kubelet import in_background
from machine import Json, until

TOPIC = "orders"
PARTITIONS = 10
RECORDS_PER_TICK = 10


class Load:
    """Writes 100 numbered records a second, and samples the ISRs ten times a second."""

    def __init__(self, settings: Json, is_running: Callable[[int], bool]) -> None:
        # DNS changes within seconds here, so the client may not wait for its usual timeouts.
        self.settings = settings | {
            "log_level": 0,
            "reconnect.backoff.max.ms": 1000,
            "socket.connection.setup.timeout.ms": 3000,
        }
        self.is_running = is_running
        self.producer = Producer(self.settings | {"enable.idempotence": True, "acks": "all"})
        self.acknowledged: list[int] = []
        self.failures: list[str] = []
        # The fewest running in-sync replicas that any partition has had. The metadata alone cannot
        # show that, because no ISR shrinks while the quorum is down.
        self.fewest_in_sync = PARTITIONS
        self.isrs: list[list[int]] = []
        self.stopping, self.stopped = threading.Event(), threading.Event()
        in_background(self.produce)
        in_background(self.read_isrs)
        self.until_progress()

    def produce(self) -> None:
        number = 0
        while not self.stopping.wait(0.1):
            for _ in range(RECORDS_PER_TICK):
                done = partial(self.delivered, number)
                value = str(number).ljust(200)
                self.producer.produce(TOPIC, value, partition=number % PARTITIONS, on_delivery=done)
                number += 1
            self.producer.poll(0)
            running = [sum(map(self.is_running, isr)) for isr in self.isrs]
            self.fewest_in_sync = min([self.fewest_in_sync, *running])
        self.failures += ["no response"] * self.producer.flush(60)
        self.stopped.set()

    def read_isrs(self) -> None:
        while not self.stopping.wait(0.1):
            try:
                topic = self.producer.list_topics(TOPIC, timeout=0.5).topics[TOPIC]
            except KafkaException:
                continue
            self.isrs = [partition.isrs for partition in topic.partitions.values()]

    def delivered(self, number: int, error: KafkaError | None, _: Message) -> None:
        if error:
            self.failures.append(str(error))
        else:
            self.acknowledged.append(number)

    def until_progress(self) -> None:
        """Waits until every partition has acknowledged another record."""
        before = len(self.acknowledged)
        until(
            "writes to all partitions",
            lambda: len({it % PARTITIONS for it in self.acknowledged[before:]}) == PARTITIONS,
        )

    def take_fewest_in_sync(self) -> int:
        fewest, self.fewest_in_sync = self.fewest_in_sync, PARTITIONS
        return fewest

    def verify(self) -> None:
        """Stops, and checks that every record was acknowledged and is stored exactly once."""
        self.stopping.set()
        self.stopped.wait()
        assert not self.failures, f"{len(self.failures)} writes failed: {self.failures[0]}"
        consumer = Consumer(self.settings | {"group.id": "verify", "enable.auto.commit": False})
        consumer.assign([TopicPartition(TOPIC, it, OFFSET_BEGINNING) for it in range(PARTITIONS)])
        missing = set(self.acknowledged)
        deadline = time.monotonic() + 60
        while missing:
            assert time.monotonic() < deadline, f"{len(missing)} acknowledged records are lost"
            for message in consumer.consume(1000, timeout=0.2):
                assert not message.error(), message.error()
                number = int(message.value() or b"")
                assert number in missing, f"record {number} is stored twice"
                missing.remove(number)
        consumer.close()
        print(f"ok: all {len(self.acknowledged)} acknowledged records are stored once")
