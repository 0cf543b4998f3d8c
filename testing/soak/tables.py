"""Writes to a compacted topic, and scans it for the last version of every key."""

import functools
import itertools

from confluent_kafka import OFFSET_BEGINNING, KafkaError, Message, Producer, TopicPartition

from .deployment import Cluster
from .ledger import check_table, require
from .state import Soak
from .streams import PAUSE_SECONDS, PRODUCER_SETTINGS, connect_consumer, locate, poll

KEY_COUNT = 100
RECORDS_PER_BURST = 5


def value_of(version: int) -> bytes | None:
    """Returns a tombstone for some versions, so a record has its version in a header."""
    return None if version % 7 == 0 else f"{version:0200}".encode()


class Table:
    def __init__(self, soak: Soak, source: Cluster, *, is_tiered: bool) -> None:
        self.soak, self.source = soak, source
        self.topic = "soak-tiered-table" if is_tiered else "soak-table"
        self.acknowledged: dict[int, int] = {}
        # Tombstones outlast the soak, so that every key has a record.
        settings = "-c cleanup.policy=compact -c delete.retention.ms=7d"
        settings += f" -c max.compaction.lag.ms={soak.retention_seconds * 100}"
        settings += f" -c remote.storage.enable={str(is_tiered).lower()}"
        source.run(f"topic create {self.topic} -p 1 -r 3 {settings}")

    def write(self) -> None:
        counter = f"records written to {self.topic}"

        def delivered(key: int, version: int, error: KafkaError | None, _: Message) -> None:
            require(error is None, f"a write failed: {error}")
            self.acknowledged[key] = version
            self.soak.progress(counter)

        self.soak.progress(counter, 0)
        producer = Producer(self.source.client_settings() | PRODUCER_SETTINGS)
        random, versions = self.soak.random(self.topic), itertools.count()
        while not self.soak.stopping.wait(PAUSE_SECONDS):
            for version in itertools.islice(versions, RECORDS_PER_BURST):
                # High keys are rare, so their last version goes through many compactions.
                key = int(KEY_COUNT * random.random() ** 8)
                key = version if version < KEY_COUNT else key
                producer.produce(
                    self.topic,
                    value_of(version),
                    str(key).encode(),
                    headers=[("version", str(version).encode())],
                    on_delivery=functools.partial(delivered, key, version),
                )
            producer.poll(0)
        producer.flush()

    def read(self) -> None:
        scans, removals = f"scans of {self.topic}", f"records compacted in {self.topic}"
        self.soak.progress(scans, 0)
        self.soak.count(removals, 0)
        is_last = False
        while not is_last:
            is_last = self.soak.draining.wait(self.soak.retention_seconds / 15)
            acknowledged = self.acknowledged.copy()
            scan = self.scan(max(acknowledged.values(), default=-1))
            check_table(self.topic, scan, acknowledged)
            self.soak.progress(scans)
            removed = scan[-1][1] + 1 - len(scan) if scan else 0
            self.soak.count(removals, max(removed - self.soak.counts[removals], 0))

    def scan(self, last_version: int) -> list[tuple[int, int]]:
        """Returns all keys and versions. A new leader may report an end before `last_version`."""
        settings: dict[str, object] = {
            "auto.offset.reset": "earliest",
            "enable.partition.eof": True,
            # Only an empty fetch reports the end, so one must fit between two writes.
            "fetch.wait.max.ms": 100,
            "fetch.min.bytes": 1,
        }
        consumer = connect_consumer(self.source, settings)
        consumer.assign([TopicPartition(self.topic, 0, OFFSET_BEGINNING)])
        scan: list[tuple[int, int]] = []
        while True:
            for message in poll(consumer):
                if message.error() is None:
                    scan.append(self.parse(message))
                elif (scan[-1][1] if scan else -1) >= last_version:
                    consumer.close()
                    return scan

    def parse(self, message: Message) -> tuple[int, int]:
        version = int(dict(message.headers() or [])["version"] or b"")
        require(message.value() == value_of(version), f"{locate(message)} is corrupt")
        return int(message.key() or b""), version
