"""A few Kafka requests and record batches, independent of Milena's code and without retries."""

import io
import socket
import struct
import time
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

PRODUCE, FETCH, LIST_OFFSETS, OFFSET_COMMIT, OFFSET_FETCH, FIND_COORDINATOR = 0, 1, 2, 8, 9, 10
SASL_HANDSHAKE, INIT_PRODUCER_ID, SASL_AUTHENTICATE = 17, 22, 36
LATEST, EARLIEST = -1, -2
CONTROL = 0x20
# The start of a produce request without a transactional id.
ACKS_ALL = struct.pack(">hhi", -1, -1, 30_000)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def one_topic(topic: str, partitions: Iterable[int], fields: bytes) -> bytes:
    """Encodes an array of one topic whose partitions all have the same fields."""
    entries = [struct.pack(">i", partition) + fields for partition in partitions]
    return (
        struct.pack(">i", 1) + string(topic) + struct.pack(">i", len(entries)) + b"".join(entries)
    )


class Response(io.BytesIO):
    def take(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(f">{layout}", self.read(struct.calcsize(f">{layout}")))

    def number(self, layout: str) -> int:
        return int(self.take(layout)[0])

    def partition_count(self) -> int:
        """Skips the start of an array of one topic."""
        self.read(self.take("ih")[1])
        return self.number("i")


class Connection:
    """A connection to one broker on loopback. Its methods raise `OSError`."""

    def __init__(self, port: int, credentials: tuple[str, str] | None = None) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.responses = self.socket.makefile("rb")
        if credentials:
            self.call(SASL_HANDSHAKE, 1, string("PLAIN"))
            self.call(SASL_AUTHENTICATE, 0, sized("\0".join(("", *credentials)).encode()))

    def close(self) -> None:
        self.responses.close()
        self.socket.close()

    def call(self, key: int, version: int, body: bytes) -> Response:
        self.socket.sendall(sized(struct.pack(">hhih", key, version, 0, 0) + body))
        size = int.from_bytes(self.responses.read(4))
        response = self.responses.read(size)
        if not response or len(response) < size:
            raise ConnectionResetError("the broker closed the connection")
        return Response(response[4:])

    def produce(self, topic: str, partitions: Iterable[int], batch: bytes) -> dict[int, int]:
        """Appends a batch with acks=all, and returns its offset in each partition that took it."""
        response = self.call(PRODUCE, 3, ACKS_ALL + one_topic(topic, partitions, sized(batch)))
        results = (response.take("ihqq") for _ in range(response.partition_count()))
        return {partition: offset for partition, error, offset, _ in results if not error}

    def produce_error(self, topic: str, batch: bytes) -> int:
        """Appends a batch to partition 0 with acks=all, and returns the error code."""
        response = self.call(PRODUCE, 7, ACKS_ALL + one_topic(topic, [0], sized(batch)))
        response.partition_count()
        return int(response.take("ih")[1])

    def offsets(self, topic: str, partitions: Iterable[int], which: int = LATEST) -> dict[int, int]:
        """Returns the first or the end offsets of those partitions that this broker leads."""
        body = struct.pack(">i", -1) + one_topic(topic, partitions, struct.pack(">q", which))
        response = self.call(LIST_OFFSETS, 1, body)
        results = (response.take("ihqq") for _ in range(response.partition_count()))
        return {partition: offset for partition, error, _, offset in results if not error}

    def fetch(self, topic: str, partition: int, offset: int) -> list[Batch]:
        head = struct.pack(">iiiibii", -1, 5000, 0, 1 << 23, 0, 0, -1)
        position = one_topic(topic, [partition], struct.pack(">iqqi", -1, offset, -1, 1 << 23))
        response = self.call(FETCH, 10, head + position + struct.pack(">i", 0))
        response.take("ihi")
        response.partition_count()
        _, error, _, _, _, aborted_count = response.take("ihqqqi")
        if error:
            raise OSError(f"error {error} for {topic}-{partition} at {offset}")
        response.read(16 * max(aborted_count, 0))
        return list(split_batches(response.read(response.number("i"))))

    def allocate_producer_id(self) -> bool:
        return not self.call(INIT_PRODUCER_ID, 0, struct.pack(">hi", -1, 60_000)).take("ih")[1]

    def has_coordinator(self, group: str) -> bool:
        return not self.call(FIND_COORDINATOR, 1, string(group) + b"\0").take("ih")[1]

    def commit(self, group: str, topic: str, offset: int) -> bool:
        """Commits an offset of partition 0 for a group without members."""
        head = string(group) + struct.pack(">ihq", -1, 0, -1)
        body = head + one_topic(topic, [0], struct.pack(">qh", offset, 0))
        response = self.call(OFFSET_COMMIT, 2, body)
        response.partition_count()
        return not response.take("ih")[1]

    def committed(self, group: str, topic: str) -> int:
        """Returns a group's offset in partition 0, or -1."""
        response = self.call(OFFSET_FETCH, 1, string(group) + one_topic(topic, [0], b""))
        response.partition_count()
        return int(response.take("iq")[1])


@dataclass(frozen=True, repr=False)
class Batch:
    data: bytes

    def field(self, layout: str, position: int) -> int:
        return int(struct.unpack_from(f">{layout}", self.data, position)[0])

    @property
    def base_offset(self) -> int:
        return self.field("q", 0)

    @property
    def end_offset(self) -> int:
        return self.base_offset + self.field("i", 23) + 1

    @property
    def leader_epoch(self) -> int:
        return self.field("i", 12)

    @property
    def codec(self) -> int:
        return self.field("h", 21) & 7

    @property
    def record_count(self) -> int:
        return self.field("i", 57)

    @property
    def clears_producer(self) -> bool:
        """Whether it is a marker with the producer epoch -1."""
        return bool(self.field("h", 21) & CONTROL) and self.field("h", 51) == -1

    def __repr__(self) -> str:
        checksum = zlib.crc32(self.data)
        return f"{self.base_offset}..{self.end_offset}@{self.leader_epoch}#{checksum:08x}"


def split_batches(records: bytes) -> Iterator[Batch]:
    """Leaves out a batch that the end of the response has cut."""
    start = 0
    while (end := start + 12 + int.from_bytes(records[start + 8 : start + 12])) <= len(records):
        yield Batch(records[start:end])
        start = end


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def encode_batch(value: bytes, offset: int = 0) -> bytes:
    """Returns a batch of one record with the key `k` and a value of at most 50 bytes."""
    record = bytes([0, 0, 0, 2, *b"k", 2 * len(value), *value, 0])
    now = int(time.time() * 1000)
    body = struct.pack(">hiqqqhiiB", 0, 0, now, now, -1, -1, -1, 1, 2 * len(record)) + record
    return struct.pack(">q", offset) + sized(struct.pack(">ibI", 0, 2, crc32c(body)) + body)


def encode_v1_message(value: bytes, offset: int) -> bytes:
    body = struct.pack(">bbqi", 1, 0, int(time.time() * 1000), -1) + sized(value)
    return struct.pack(">q", offset) + sized(struct.pack(">I", zlib.crc32(body)) + body)
