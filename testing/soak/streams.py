"""The clients of the topics whose records are numbered: three kinds of writers, five readers."""

import contextlib
import itertools
import os
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from .deployment import USER, Cluster
from .ledger import ABORTED, Cursor, Ledger, Ledgers, ViolationError, require
from .state import Soak, retry

IDEMPOTENT, TRANSACTIONAL, FRANZ_GO = "soak-idempotent", "soak-transactional", "soak-franz-go"
# It has two replicas, so that the balancer can move them among three nodes.
BALANCED = "soak-balanced"
PARTITION_COUNTS = {IDEMPOTENT: 3, TRANSACTIONAL: 3, FRANZ_GO: 3, BALANCED: 6}
# A writer sends this many records to each of its partitions, and then pauses.
BURST, PAUSE_SECONDS = 4, 0.5
MEMBER_LIFETIME_SECONDS = 120
# Without a timeout a record is retried forever, so every number is written once.
PRODUCER_SETTINGS = {"enable.idempotence": True, "message.timeout.ms": 0, "linger.ms": 20}


def create_topics(soak: Soak, source: Cluster) -> Ledgers:
    retention_ms = soak.retention_seconds * 1000
    for topic, count in PARTITION_COUNTS.items():
        line = f"topic create {topic} -p {count} -r {2 if topic == BALANCED else 3}"
        line += f" -c retention.ms={retention_ms}"
        if topic != FRANZ_GO:
            line += f" -c remote.storage.enable=true -c local.retention.ms={retention_ms // 30}"
        source.run(line)
    keys = [(topic, index) for topic, count in PARTITION_COUNTS.items() for index in range(count)]
    return {key: Ledger(*key) for key in keys}


def bursts(soak: Soak, ledgers: Ledgers, *topics: str) -> Iterator[list[tuple[Ledger, bytes]]]:
    """Yields the next records of the topics at the writers' pace, until the soak stops."""
    own = [ledger for ledger in ledgers.values() if ledger.topic in topics]
    for first in itertools.count(0, BURST):
        if soak.stopping.wait(PAUSE_SECONDS):
            return
        yield [(it, it.value(number)) for it in own for number in range(first, first + BURST)]


def locate(message: Message) -> tuple[str, int, int]:
    topic, partition, offset = message.topic(), message.partition(), message.offset()
    assert topic is not None and partition is not None and offset is not None
    return topic, partition, offset


def write_idempotently(soak: Soak, source: Cluster, ledgers: Ledgers) -> None:
    def delivered(error: KafkaError | None, message: Message) -> None:
        require(error is None, f"a write to {message.topic()} failed: {error}")
        ledger = ledgers[message.topic() or "", message.partition() or 0]
        ledger.acknowledge(message.value() or b"", message.offset())
        soak.progress(f"records written to {ledger.topic}")

    for topic in (IDEMPOTENT, BALANCED):
        soak.progress(f"records written to {topic}", 0)
    producer = Producer(source.client_settings() | PRODUCER_SETTINGS | {"compression.type": "lz4"})
    for burst in bursts(soak, ledgers, IDEMPOTENT, BALANCED):
        for ledger, value in burst:
            producer.produce(ledger.topic, value, partition=ledger.partition, on_delivery=delivered)
        producer.poll(0)
    producer.flush()


def send_offsets(producer: Producer, offsets: list[TopicPartition], group: Consumer) -> None:
    """Enforces the timeout that librdkafka ignores while it seeks a coordinator (issue 5456)."""
    errors: list[KafkaException] = []

    def send() -> None:
        try:
            producer.send_offsets_to_transaction(offsets, group.consumer_group_metadata(), 30)
        except KafkaException as error:
            errors.append(error)
        finally:
            has_returned.set()

    has_returned = threading.Event()
    threading.Thread(target=send, daemon=True).start()
    if not has_returned.wait(60):
        raise KafkaException(KafkaError(KafkaError._TIMED_OUT, "librdkafka ignores its timeout"))
    if errors:
        raise errors[0]


class TransactionalWriter:
    """Commits its next number as a group's offset in each transaction.

    After an error it starts a new producer and resumes from that offset, as an exactly-once
    application does. A transaction that is not atomic leaves a gap or a duplicate.
    """

    def __init__(self, soak: Soak, source: Cluster, ledgers: Ledgers) -> None:
        self.soak, self.settings = soak, source.client_settings()
        self.ledgers = [ledger for ledger in ledgers.values() if ledger.topic == TRANSACTIONAL]
        self.group = Consumer(self.settings | {"group.id": "soak-transactions"})
        self.random = soak.random("transactions")
        self.committed = self.attempted = 0

    def run(self) -> None:
        self.soak.progress("transactions committed", 0)
        self.soak.count("transactions aborted", 0)
        while True:
            producer = retry("start a transactional producer", self.resume, KafkaException)
            if self.soak.stopping.is_set():
                return
            try:
                for _ in range(200):
                    if self.soak.stopping.wait(PAUSE_SECONDS):
                        break
                    self.transact(producer)
            except KafkaException as error:
                self.soak.say(f"the transactional producer restarts: {error.args[0].str()}")

    def resume(self) -> Producer:
        own = {"transactional.id": "soak-writer", "compression.type": "zstd"}
        producer = Producer(self.settings | own)
        producer.init_transactions(30)
        [position] = self.group.committed([TopicPartition(TRANSACTIONAL, 0)], 30)
        if position.error:
            raise KafkaException(position.error)
        found = max(position.offset, 0)
        require(
            found in (self.committed, self.attempted),
            f"the group's offset is {found}, but {self.committed} was committed",
        )
        self.acknowledge(found)
        return producer

    def transact(self, producer: Producer) -> None:
        aborts = self.random.random() < 0.2
        end = self.committed + BURST
        producer.begin_transaction()
        for ledger, number in itertools.product(self.ledgers, range(self.committed, end)):
            value = ABORTED if aborts else ledger.value(number)
            producer.produce(TRANSACTIONAL, value, partition=ledger.partition)
        offsets = [TopicPartition(TRANSACTIONAL, 0, end)]
        send_offsets(producer, offsets, self.group)
        # An abort discards the records that are not sent yet.
        producer.flush(30)
        if aborts:
            self.end(producer.abort_transaction)
            self.soak.count("transactions aborted")
        else:
            self.attempted = end
            self.end(producer.commit_transaction)
            self.acknowledge(end)
            self.soak.progress("transactions committed")

    def end(self, decide: Callable[[float], None]) -> None:
        self.soak.ending_transaction.set()
        try:
            decide(30)
        finally:
            self.soak.ending_transaction.clear()

    def acknowledge(self, end: int) -> None:
        self.committed = self.attempted = end
        for ledger in self.ledgers:
            ledger.acknowledged = end


class Reader:
    """A cursor that counts its progress."""

    def __init__(self, soak: Soak, cursor: Cursor) -> None:
        self.soak, self.cursor, self.counter = soak, cursor, f"records read by {cursor.reader}"
        soak.progress(self.counter, 0)

    def is_done(self) -> bool:
        return self.soak.draining.is_set() and not self.cursor.unread()

    def check(self, message: Message) -> None:
        is_new = self.cursor.read(*locate(message), message.value() or b"")
        self.soak.progress(self.counter, is_new)

    def positions(self) -> list[TopicPartition]:
        return [TopicPartition(*key, offset) for key, offset in self.cursor.next_offsets.items()]


def connect_consumer(cluster: Cluster, settings: dict[str, object]) -> Consumer:
    """Returns a consumer that by default neither commits nor resets its offsets."""
    defaults = {
        "group.id": "soak-unused",
        "enable.auto.commit": False,
        "auto.offset.reset": "error",
        "isolation.level": "read_committed",
        "check.crcs": True,
        "fetch.min.bytes": 64 << 10,
        "fetch.wait.max.ms": 1000,
    }
    return Consumer(cluster.client_settings() | defaults | settings)


def poll(consumer: Consumer) -> Iterator[Message]:
    """Yields records and ends of partitions, and skips the errors that the client retries."""
    losses = (KafkaError._AUTO_OFFSET_RESET, KafkaError._LOG_TRUNCATION, KafkaError._BAD_MSG)
    for message in consumer.consume(2000, 0.5):
        error = message.error()
        if error is None or error.code() == KafkaError._PARTITION_EOF:
            yield message
        elif error.fatal() or error.code() in losses:
            raise ViolationError(f"{message.topic()}-{message.partition()}: {error}")


def read_in_group(reader: Reader, source: Cluster, protocol: str) -> None:
    """Reads with two members, and keeps replacing the older one."""

    def join() -> Consumer:
        settings: dict[str, object] = {
            "group.id": f"soak-{protocol}",
            "group.protocol": protocol,
            "enable.auto.commit": True,
            # On its own, librdkafka stores the offsets of transaction markers that follow records
            # that it discards when a member leaves, and so skips those records.
            "enable.auto.offset.store": False,
            "auto.offset.reset": "earliest",
        }
        if protocol == "classic":
            settings["session.timeout.ms"] = 20000
        member = connect_consumer(source, settings)
        member.subscribe(list(PARTITION_COUNTS))
        return member

    # One thread polls both, so a record is checked before its partition can change hands.
    members, replaced_at = [join(), join()], time.monotonic()
    while not reader.is_done():
        for member in members:
            for message in poll(member):
                reader.check(message)
                # This fails if the partition has been revoked.
                with contextlib.suppress(KafkaException):
                    member.store_offsets(message)
        if time.monotonic() > replaced_at + MEMBER_LIFETIME_SECONDS:
            members.pop(0).close()
            members.append(join())
            replaced_at = time.monotonic()


def read_mirror(reader: Reader, mirror: Cluster) -> None:
    consumer = connect_consumer(mirror, {})
    consumer.assign(reader.positions())
    while not reader.is_done():
        for message in poll(consumer):
            reader.check(message)


def read_late(reader: Reader, source: Cluster) -> None:
    """Reads records after local retention has deleted them, and after the faults that followed."""
    soak, consumer = reader.soak, connect_consumer(source, {"fetch.min.bytes": 1})
    lag_seconds, round_seconds = soak.retention_seconds / 4, soak.retention_seconds / 20
    while not soak.draining.wait(round_seconds):
        horizon_ms = (time.time() - lag_seconds) * 1000
        lagging, deadline = set(reader.cursor.ledgers), time.monotonic() + round_seconds
        consumer.assign(reader.positions())
        while lagging and time.monotonic() < deadline:
            for message in poll(consumer):
                key = locate(message)[:2]
                if message.timestamp()[1] > horizon_ms:
                    lagging.discard(key)
                elif key in lagging:
                    reader.check(message)
        consumer.unassign()
    consumer.assign(reader.positions())
    while not reader.is_done():
        for message in poll(consumer):
            reader.check(message)


class FranzGo:
    """The program in `testing/interop/go/soak`, which writes one topic and reads all."""

    def __init__(self, reader: Reader, source: Cluster, log: Path) -> None:
        self.reader, self.soak, self.ledgers = reader, reader.soak, reader.cursor.ledgers
        self.log, self.counter = log, f"records written to {FRANZ_GO}"
        self.soak.progress(self.counter, 0)
        arguments = [source.addresses(), str(source.authority), USER, *PARTITION_COUNTS]
        with log.open("ab") as errors:
            self.process = subprocess.Popen(
                [os.environ["FRANZ_GO_CLIENT"], *arguments],
                env={"SOAK_PASSWORD": source.password},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
            )

    def write(self) -> None:
        assert self.process.stdin
        sent = 0
        for burst in bursts(self.soak, self.ledgers, FRANZ_GO):
            for ledger, value in burst:
                self.process.stdin.write(f"{FRANZ_GO} {ledger.partition} ".encode() + value + b"\n")
            self.process.stdin.flush()
            sent += len(burst)
        while self.soak.counts[self.counter] < sent:
            time.sleep(0.2)

    def listen(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            event, topic, partition, offset, value = line.split()
            key = (topic.decode(), int(partition))
            if event == b"acked":
                self.ledgers[key].acknowledge(value, int(offset))
                self.soak.progress(self.counter)
            else:
                is_new = self.reader.cursor.read(*key, int(offset), value)
                self.soak.progress(self.reader.counter, is_new)
        raise ViolationError(f"the client has exited; see {self.log}")

    def wait_until_read(self) -> None:
        while not self.reader.is_done():
            time.sleep(0.5)
