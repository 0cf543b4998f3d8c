"""Produce and Fetch in the versions that Kafka's Java clients use.

Each `x` in a layout, and each zero byte at the end of a structure, is an empty list of tags.
"""

import struct
import sys
from collections.abc import Mapping, Sequence

from disk_waits.messages import METADATA, Request
from mirror.protocol import FETCH, INIT_PRODUCER_ID, PRODUCE, Response, split_batches

TOPIC = "counted"


def pack(layout: str, *values: int) -> bytes:
    return struct.pack(f">{layout}", *values)


def length(count: int) -> bytes:
    rest, encoded = count + 1, b""
    while rest > 0x7F:
        rest, encoded = rest >> 7, encoded + bytes([rest & 0x7F | 0x80])
    return encoded + bytes([rest])


def array(structures: Sequence[bytes]) -> bytes:
    return length(len(structures)) + b"".join(it + b"\0" for it in structures)


TOPIC_NAME = length(len(TOPIC)) + TOPIC.encode()
TOPIC_ID_REQUEST: Request = (METADATA, 12, b"\0" + array([bytes(16) + TOPIC_NAME]) + bytes(3))
PRODUCER_ID_REQUEST: Request = (INIT_PRODUCER_ID, 0, pack("hi", -1, 60_000))


def decode_topic_id(response: Response) -> bytes:
    return response.read().partition(TOPIC_NAME)[2][:16]


def produce_request(topic_id: bytes, batches: Mapping[int, bytes]) -> Request:
    partitions = [pack("i", index) + length(len(it)) + it for index, it in batches.items()]
    head = pack("xbhi", 0, -1, 30_000)
    return PRODUCE, 13, head + array([topic_id + array(partitions)]) + b"\0"


def decode_produce(response: Response) -> dict[int, int]:
    """Returns the base offsets by partition."""
    offsets = {}
    response.take("xb16s")
    for _ in range(read_length(response)):
        index, error, offset, *_ = response.take("ihqqqbbx")
        check_error("Produce", error)
        offsets[index] = offset
    return offsets


def fetch_request(topic_id: bytes, session: int, epoch: int, offsets: Mapping[int, int]) -> Request:
    head = pack("xiiibii", 500, 1, 50 << 20, 0, session, epoch)
    partitions = [pack("iiqiqi", index, 0, it, -1, -1, 1 << 20) for index, it in offsets.items()]
    topics = array([topic_id + array(partitions)] if partitions else [])
    return FETCH, 18, head + topics + array([]) + length(0) + b"\0"


def decode_fetch(response: Response) -> tuple[int, dict[int, int]]:
    """Returns the session's id, and the next offset of each partition that has records."""
    _, error, session = response.take("xihi")
    check_error("Fetch", error)
    offsets = {}
    for _ in range(read_length(response)):
        response.read(16)
        for _ in range(read_length(response)):
            index, error, *_ = response.take("ihqqqbi")
            check_error("Fetch", error)
            for batch in split_batches(response.read(read_length(response))):
                offsets[index] = batch.end_offset
            response.take("x")
        response.take("x")
    return session, offsets


def read_length(response: Response) -> int:
    """Returns 0 for null."""
    value = shift = 0
    while (byte := response.number("B")) > 0x7F:
        value, shift = value | (byte & 0x7F) << shift, shift + 7
    return max((value | byte << shift) - 1, 0)


def check_error(api: str, code: int) -> None:
    if code:
        sys.exit(f"failed: {api} has returned error {code}")
