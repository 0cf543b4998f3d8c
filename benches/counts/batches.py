"""Record batches that share their records, and differ in time and sequence number."""

import random
import subprocess
from functools import reduce
from operator import xor

from disk_waits.messages import varint
from mirror.protocol import crc32c, sized

from .wire import pack

LZ4_CODEC = 3
# The frame of the Java producer: independent blocks of 64 KiB, without checksums.
LZ4_COMMAND = ("lz4", "-q", "-c", "-B4", "--no-frame-crc")
EVENT = (
    b'{"id":"%016x","type":"page_view","time":17000000%05d,"user":{"id":%d,"session":"%016x",'
    b'"country":"DE","plan":"standard"},"trace":"%032x",'
    b'"page":"https://shop.example.com/products/%d",'
    b'"agent":"Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",'
    b'"referrer":"https://search.example.org/results?query=running+shoes","note":"'
)
CRC_TABLE = [crc32c(bytes([byte])) ^ crc32c(b"\0") for byte in range(256)]


class Batches:
    def __init__(self, count: int, value_bytes: int, is_compressed: bool) -> None:
        generator = random.Random(0)
        self.count, self.codec = count, LZ4_CODEC if is_compressed else 0
        self.records = b"".join(record(it, event(generator, value_bytes)) for it in range(count))
        if is_compressed:
            self.records = subprocess.check_output(LZ4_COMMAND, input=self.records)
        # Python is too slow to checksum every batch. A CRC is affine in its initial state, so it
        # is enough to know what each bit of that state changes.
        self.crc = update_crc(0, self.records)
        self.crc_changes = [update_crc(1 << bit, self.records) ^ self.crc for bit in range(32)]

    def encode(self, now_ms: int, producer_id: int | None, sequence: int) -> bytes:
        producer = (-1, -1, -1) if producer_id is None else (producer_id, 0, sequence)
        header = pack("hiqqqhii", self.codec, self.count - 1, now_ms, now_ms, *producer, self.count)
        state = update_crc(0xFFFFFFFF, header)
        changes = (change for bit, change in enumerate(self.crc_changes) if state >> bit & 1)
        crc = reduce(xor, changes, self.crc) ^ 0xFFFFFFFF
        return bytes(8) + sized(pack("ibI", -1, 2, crc) + header + self.records)


def update_crc(state: int, data: bytes) -> int:
    for byte in data:
        state = state >> 8 ^ CRC_TABLE[state & 0xFF ^ byte]
    return state


def record(index: int, value: bytes) -> bytes:
    body = bytes(2) + varint(index) + varint(6) + b"%06d" % index + varint(len(value)) + value
    return varint(len(body) + 1) + body + b"\0"


def event(generator: random.Random, size: int) -> bytes:
    """Returns JSON like that of benches/src/compare."""
    ids = (generator.getrandbits(bits) for bits in (64, 16, 20, 64, 128, 16))
    return (EVENT % tuple(ids)).ljust(size, b"-")[: size - 2] + b'"}'
