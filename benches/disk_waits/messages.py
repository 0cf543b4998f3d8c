"""The Kafka requests that `mirror.protocol` lacks, and prebuilt batches."""

import random
import struct
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache

from mirror.protocol import PRODUCE, Connection, Response, crc32c, one_topic, sized, string

METADATA, JOIN_GROUP, HEARTBEAT, SYNC_GROUP = 3, 11, 12, 14
API_VERSIONS, CREATE_TOPICS, DELETE_TOPICS, ALTER_REASSIGNMENTS = 18, 19, 20, 45
TIMEOUT_MS = 60_000
BATCH_VARIANTS = 5

Request = tuple[int, int, bytes]
"""The API key, the version and the body."""
VERSIONS_REQUEST: Request = (API_VERSIONS, 0, b"")


@dataclass(frozen=True)
class Partition:
    leader: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]


def frame(request: Request) -> bytes:
    key, version, body = request
    return sized(struct.pack(">hhih", key, version, 0, 0) + body)


def array(items: Sequence[bytes]) -> bytes:
    return len(items).to_bytes(4) + b"".join(items)


def varint(number: int) -> bytes:
    rest, encoded = number << 1, b""
    while rest > 0x7F:
        rest, encoded = rest >> 7, encoded + bytes([rest & 0x7F | 0x80])
    return encoded + bytes([rest])


def read_string(response: Response) -> str:
    return response.read(max(response.number("h"), 0)).decode()


@cache
def batches(value_bytes: int) -> list[bytes]:
    """Returns different batches of one record. Checksums are too slow to compute under load."""
    now, built = int(time.time() * 1000), []
    for _ in range(BATCH_VARIANTS):
        record = bytes([0, 0, 0, 1]) + varint(value_bytes) + random.randbytes(value_bytes) + b"\0"
        body = struct.pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1)
        body += varint(len(record)) + record
        built.append(bytes(8) + sized(struct.pack(">ibI", 0, 2, crc32c(body)) + body))
    return built


def produce_request(topic: str, partition: int, batch: bytes) -> Request:
    head = struct.pack(">hhi", -1, -1, TIMEOUT_MS)
    return PRODUCE, 3, head + one_topic(topic, [partition], sized(batch))


def produced_offset(response: bytes) -> int | None:
    """Decodes the end of a response for one partition. Returns `None` for an error."""
    error, offset = struct.unpack_from(">hq", response, -22)
    return None if error else int(offset)


def metadata_request(topic: str) -> Request:
    return METADATA, 4, array([string(topic)]) + b"\0"


def decode_metadata(response: Response) -> tuple[int, dict[int, Partition]]:
    """Returns the number of live brokers, and the partitions of the only topic."""
    _, broker_count = response.take("ii")
    for _ in range(broker_count):
        response.read(response.take("ih")[1] + 4)
        read_string(response)
    read_string(response)
    response.read(response.take("iihh")[3] + 1)
    partitions = {}
    for _ in range(response.number("i")):
        _, index, leader = response.take("hii")
        replicas, isr = (response.take(f"{response.number('i')}i") for _ in range(2))
        partitions[index] = Partition(leader, replicas, isr)
    return broker_count, partitions


def create_request(
    topic: str, assignment: Sequence[Sequence[int]], settings: Mapping[str, object]
) -> Request:
    partitions = [
        index.to_bytes(4) + array([node.to_bytes(4) for node in replicas])
        for index, replicas in enumerate(assignment)
    ]
    configs = [string(key) + string(str(value)) for key, value in settings.items()]
    entry = string(topic) + struct.pack(">ih", -1, -1) + array(partitions) + array(configs)
    return CREATE_TOPICS, 2, array([entry]) + struct.pack(">i?", TIMEOUT_MS, False)


def delete_request(topic: str) -> Request:
    return DELETE_TOPICS, 1, array([string(topic)]) + TIMEOUT_MS.to_bytes(4)


def reassign_request(topic: str, assignment: Sequence[Sequence[int]]) -> Request:
    """Takes at most 126 partitions. Each zero byte is an empty list of tagged fields."""
    partitions = b"".join(
        struct.pack(f">iB{len(replicas)}ix", index, len(replicas) + 1, *replicas)
        for index, replicas in enumerate(assignment)
    )
    head = struct.pack(">xiBB", TIMEOUT_MS, 2, len(topic) + 1) + topic.encode()
    return ALTER_REASSIGNMENTS, 0, head + bytes([len(assignment) + 1]) + partitions + bytes(2)


def topic_error(response: Response) -> int:
    """Decodes the response to the creation or deletion of one topic."""
    response.read(response.take("iih")[2])
    return response.number("h")


def join_group(connection: Connection, group: str) -> Request | None:
    """Joins an empty group, and returns the member's heartbeat, or `None` after an error."""
    head = string(group) + struct.pack(">ii", TIMEOUT_MS, TIMEOUT_MS) + string("")
    protocols = string("probe") + array([string("probe") + sized(b"")])
    response = connection.call(JOIN_GROUP, 2, head + protocols)
    _, error, generation = response.take("ihi")
    if error:
        return None
    _, _, member = (read_string(response) for _ in range(3))
    identity = string(group) + generation.to_bytes(4) + string(member)
    synced = connection.call(SYNC_GROUP, 0, identity + array([string(member) + sized(b"x")]))
    return None if synced.number("h") else (HEARTBEAT, 0, identity)
