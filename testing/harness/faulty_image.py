"""Serves a disk image through FUSE, mounted over itself, as the medium of a loop device.

Usage: faulty_image.py IMAGE [SECONDS_PER_REQUEST REQUESTS_PER_SECOND BYTES_PER_SECOND]

With limits, it prints a line when it serves, and ends when its input closes. A cgroup cannot set
them: it adds no latency, and version 1 misses write-back.

SIGSTOP pauses the device. SIGUSR1 makes its cache flushes slow, and SIGUSR2 ends that. The
structures are those of `linux/fuse.h`.
"""

import ctypes
import errno
import os
import select
import signal
import stat
import struct
import sys
import time
from collections import deque
from dataclasses import dataclass

# A sync that commits the file system's journal flushes twice.
SLOW_FLUSH_SECONDS = 1.0
MAX_WRITE_BYTES = 1 << 20
GETATTR, OPEN, READ, WRITE, RELEASE, FSYNC, INIT = 3, 14, 15, 16, 18, 20, 26
WITHOUT_RESPONSE = {2, 36, 42}
BIG_WRITES, ASYNC_DIO, MAX_PAGES = 1 << 5, 1 << 15, 1 << 22
DIRECT_IO, PARALLEL_DIRECT_WRITES = 1, 1 << 6
QUEUE_DEPTH = 128
HEADER_BYTES = WRITE_HEADER_BYTES = 40


@dataclass
class Limits:
    """Reads, writes and flushes share them. Requests overlap, as on a network volume."""

    seconds_per_request: float
    requests_per_second: float
    bytes_per_second: float
    idle_at: float = 0

    def schedule(self, arrived_at: float, size: int) -> float:
        """Returns when a request completes."""
        began_at = max(arrived_at, self.idle_at)
        self.idle_at = began_at + max(1 / self.requests_per_second, size / self.bytes_per_second)
        return max(self.idle_at, arrived_at + self.seconds_per_request)


class Image:
    def __init__(self, path: str) -> None:
        self.file = os.open(path, os.O_RDWR)
        self.is_slow = False

    def switch(self, number: int, _: object) -> None:
        self.is_slow = number == signal.SIGUSR1

    def respond(self, operation: int, body: memoryview) -> bytes | None:
        """Returns `None` for an operation that a loop device does not need."""
        if operation in (READ, WRITE):
            position, size = struct.unpack_from("=8xQI", body)
            if operation == READ:
                return os.pread(self.file, size, position)
            return struct.pack("=I4x", os.pwrite(self.file, body[WRITE_HEADER_BYTES:], position))
        if operation == INIT:
            features = BIG_WRITES | ASYNC_DIO | MAX_PAGES
            limits = QUEUE_DEPTH, QUEUE_DEPTH, MAX_WRITE_BYTES, MAX_WRITE_BYTES >> 12
            return struct.pack("=II4xIHHI4xH34x", 7, 31, features, *limits)
        if operation == GETATTR:
            size = os.fstat(self.file).st_size
            return struct.pack("=Q8xQQ44xII20x", 3600, 1, size, stat.S_IFREG | 0o600, 1)
        if operation == OPEN:
            return struct.pack("=8xI4x", DIRECT_IO | PARALLEL_DIRECT_WRITES)
        if operation == FSYNC and self.is_slow:
            time.sleep(SLOW_FLUSH_SECONDS)
        return b"" if operation in (FSYNC, RELEASE) else None


def serve(path: str, limits: Limits | None) -> None:
    image, kernel = Image(path), os.open("/dev/fuse", os.O_RDWR)
    signal.signal(signal.SIGUSR1, image.switch)
    signal.signal(signal.SIGUSR2, image.switch)
    # After Ctrl-C, the file system above still has to be unmounted.
    os.setpgid(0, 0)
    options = f"fd={kernel},rootmode={stat.S_IFREG:o},user_id=0,group_id=0".encode()
    if ctypes.CDLL(None, use_errno=True).mount(b"image", path.encode(), b"fuse", 0, options):
        sys.exit(f"cannot mount {path}: {os.strerror(ctypes.get_errno())}")
    print(flush=True)
    try:
        respond_to_requests(kernel, image, limits)
    finally:
        # The last process of a namespace unmounts the file system, and would wait for itself.
        os.close(kernel)


def respond_to_requests(kernel: int, image: Image, limits: Limits | None) -> None:
    buffer = memoryview(bytearray(2 * MAX_WRITE_BYTES))
    inputs = [kernel, 0] if limits else [kernel]
    pending: deque[tuple[float, list[bytes]]] = deque()
    while True:
        while pending and pending[0][0] <= time.monotonic():
            os.writev(kernel, pending.popleft()[1])
        timeout = max(0, pending[0][0] - time.monotonic()) if pending else None
        ready = select.select(inputs, [], [], timeout)[0]
        if 0 in ready:
            return
        if not ready:
            continue
        due_at, size = time.monotonic(), os.readv(kernel, [buffer])
        operation, request = struct.unpack_from("=4xIQ", buffer)
        if operation not in WITHOUT_RESPONSE:
            response = image.respond(operation, buffer[HEADER_BYTES:size])
            error, body = (-errno.ENOSYS, b"") if response is None else (0, response)
            if limits and operation in (READ, WRITE, FSYNC):
                due_at = limits.schedule(due_at, size + len(body))
            pending.append((due_at, [struct.pack("=IiQ", 16 + len(body), error, request), body]))


if __name__ == "__main__":
    serve(sys.argv[1], Limits(*map(float, sys.argv[2:])) if sys.argv[2:] else None)
