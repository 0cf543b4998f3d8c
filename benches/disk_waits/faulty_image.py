"""Serves a disk image through FUSE, mounted over itself, as the medium of a loop device.

SIGSTOP pauses the device. SIGUSR1 makes its cache flushes slow, and SIGUSR2 ends that. The
structures are those of `linux/fuse.h`.
"""

import ctypes
import errno
import os
import signal
import stat
import struct
import sys
import time

# A sync that commits the file system's journal flushes twice.
SLOW_FLUSH_SECONDS = 1.0
MAX_WRITE_BYTES = 1 << 20
GETATTR, OPEN, READ, WRITE, RELEASE, FSYNC, INIT = 3, 14, 15, 16, 18, 20, 26
WITHOUT_RESPONSE = {2, 36, 42}
BIG_WRITES, MAX_PAGES, DIRECT_IO = 1 << 5, 1 << 22, 1
HEADER_BYTES = WRITE_HEADER_BYTES = 40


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
            limits = MAX_WRITE_BYTES, MAX_WRITE_BYTES >> 12
            return struct.pack("=II4xI4xI4xH34x", 7, 31, BIG_WRITES | MAX_PAGES, *limits)
        if operation == GETATTR:
            size = os.fstat(self.file).st_size
            return struct.pack("=Q8xQQ44xII20x", 3600, 1, size, stat.S_IFREG | 0o600, 1)
        if operation == OPEN:
            return struct.pack("=8xI4x", DIRECT_IO)
        if operation == FSYNC and self.is_slow:
            time.sleep(SLOW_FLUSH_SECONDS)
        return b"" if operation in (FSYNC, RELEASE) else None


def serve(path: str) -> None:
    image, kernel = Image(path), os.open("/dev/fuse", os.O_RDWR)
    signal.signal(signal.SIGUSR1, image.switch)
    signal.signal(signal.SIGUSR2, image.switch)
    # After Ctrl-C, the file system above still has to be unmounted.
    os.setpgid(0, 0)
    options = f"fd={kernel},rootmode={stat.S_IFREG:o},user_id=0,group_id=0".encode()
    if ctypes.CDLL(None, use_errno=True).mount(b"image", path.encode(), b"fuse", 0, options):
        sys.exit(f"cannot mount {path}: {os.strerror(ctypes.get_errno())}")
    buffer = memoryview(bytearray(2 * MAX_WRITE_BYTES))
    while size := os.readv(kernel, [buffer]):
        operation, request = struct.unpack_from("=4xIQ", buffer)
        if operation not in WITHOUT_RESPONSE:
            response = image.respond(operation, buffer[HEADER_BYTES:size])
            error, body = (-errno.ENOSYS, b"") if response is None else (0, response)
            os.writev(kernel, [struct.pack("=IiQ", 16 + len(body), error, request), body])


if __name__ == "__main__":
    serve(sys.argv[1])
