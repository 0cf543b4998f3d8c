"""Checks records as they are acknowledged and read, in constant memory.

The records of a partition are numbered from 0, and the number determines the value. A reader must
see each number in turn, and all clients of both clusters must see it at the same offset.
"""

import hashlib
import threading
from collections.abc import Mapping

ABORTED = b"aborted"
# How many offsets are remembered per partition. That is more than retention keeps.
WINDOW = 1 << 15


class ViolationError(Exception):
    """The cluster has broken a guarantee."""


def require(holds: object, violation: str) -> None:
    if not holds:
        raise ViolationError(violation)


def number_of(value: bytes) -> int:
    return int(value.partition(b":")[0])


class Ledger:
    """What has been written to one partition."""

    def __init__(self, topic: str, partition: int) -> None:
        self.topic, self.partition = topic, partition
        self.name = f"{topic}-{partition}"
        # Every number below this one must be readable.
        self.acknowledged = 0
        self.offsets = [(-1, -1)] * WINDOW
        self.lock = threading.Lock()

    def value(self, number: int) -> bytes:
        """Returns up to 1 KiB of text without spaces. One in 500 is a large record of 32 KiB."""
        size = 16384 if number % 500 == 499 else number * 37 % 512
        filler = hashlib.shake_128(f"{self.name}/{number}".encode()).hexdigest(size)
        return f"{number}:{filler}".encode()

    def acknowledge(self, value: bytes, offset: int | None) -> None:
        """Notes a write. The response to a retry may lack the offset."""
        number = number_of(value)
        if offset is not None and offset >= 0:
            self.witness("the producer", number, offset)
        self.acknowledged = max(self.acknowledged, number + 1)

    def witness(self, client: str, number: int, offset: int) -> None:
        """Compares a record's offset with the one at which it was first seen."""
        with self.lock:
            known_number, known_offset = self.offsets[number % WINDOW]
            if number > known_number:
                self.offsets[number % WINDOW] = (number, offset)
        require(
            number != known_number or offset == known_offset,
            f"{self.name}: {client} has record {number} at offset {offset}, "
            f"but it was also seen at {known_offset}",
        )


Ledgers = Mapping[tuple[str, int], Ledger]


class Cursor:
    """How far one reader has come in every partition.

    A group `may_rewind`, because a rebalance repeats what follows the committed offset.
    """

    def __init__(self, reader: str, ledgers: Ledgers, *, may_rewind: bool = False) -> None:
        self.reader, self.ledgers, self.may_rewind = reader, ledgers, may_rewind
        self.next_numbers = dict.fromkeys(ledgers, 0)
        self.next_offsets = dict.fromkeys(ledgers, 0)

    def read(self, topic: str, partition: int, offset: int, value: bytes) -> bool:
        """Checks a record, and returns whether this reader sees it for the first time."""
        key = (topic, partition)
        ledger, expected = self.ledgers[key], self.next_numbers[key]
        context = f"{ledger.name} at offset {offset}: {self.reader} read"
        require(value != ABORTED, f"{context} an aborted record")
        number = number_of(value)
        require(value == ledger.value(number), f"{context} a corrupt record")
        require(number <= expected, f"{context} record {number}; {expected} is lost or reordered")
        is_new = offset >= self.next_offsets[key]
        require(is_new or self.may_rewind, f"{context} an offset that it had passed")
        require(is_new == (number == expected), f"{context} record {number} instead of {expected}")
        ledger.witness(self.reader, number, offset)
        if is_new:
            self.next_numbers[key], self.next_offsets[key] = number + 1, offset + 1
        return is_new

    def unread(self) -> dict[str, int]:
        """Returns how many acknowledged records are unread, for each partition that has any."""
        return {
            ledger.name: count
            for key, ledger in self.ledgers.items()
            if (count := ledger.acknowledged - self.next_numbers[key]) > 0
        }


def check_table(name: str, scan: list[tuple[int, int]], acknowledged: Mapping[int, int]) -> None:
    """Checks the keys and versions of a compacted partition, given in the order of their offsets.

    Versions grow across all keys. `acknowledged` has the last one of each key before the scan.
    """
    previous = -1
    for _, version in scan:
        require(version > previous, f"{name}: version {version} follows {previous}")
        previous = version
    latest = dict(scan)
    for key, version in acknowledged.items():
        require(latest.get(key, -1) >= version, f"{name}: key {key} has lost version {version}")
