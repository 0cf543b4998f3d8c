"""Mounts a directory over itself through FUSE, so that it preserves case but ignores it.

Usage: caseless_directory.py DIRECTORY

It returns once the directory is mounted. A child serves it until the input closes. The structures
are those of `linux/fuse.h`.
"""

import ctypes
import errno
import os
import select
import stat
import struct
import sys

LOOKUP, GETATTR, SETATTR, MKDIR, UNLINK, RMDIR, RENAME = 1, 3, 4, 9, 10, 11, 12
OPEN, READ, WRITE, STATFS, RELEASE, INIT = 14, 15, 16, 17, 18, 26
OPENDIR, READDIR, RELEASEDIR, CREATE = 27, 28, 29, 35
WITHOUT_RESPONSE = {2, 36, 42}
BIG_WRITES, SETS_SIZE = 1 << 5, 1 << 3
MAX_WRITE_BYTES = 128 << 10
HEADER_BYTES = WRITE_HEADER_BYTES = 40


def attributes(file: int) -> bytes:
    found = os.fstat(file)
    sizes = found.st_ino, found.st_size, found.st_blocks
    return struct.pack("=QQQ8xQ20xII20x", *sizes, int(found.st_mtime), found.st_mode, 1)


def stored_name(directory: int, body: bytes) -> str:
    name = body.split(b"\0")[0].decode()
    return next((it for it in os.listdir(directory) if it.lower() == name.lower()), name)


class Tree:
    """The id of a node is a descriptor that stays open. The kernel caches no name."""

    def __init__(self, root: int) -> None:
        self.root = root
        self.files: dict[int, int] = {}
        self.listings: list[list[tuple[bytes, bool]]] = []

    def entry(self, directory: int, name: str) -> bytes:
        found = os.stat(name, dir_fd=directory)
        if found.st_ino not in self.files:
            flags = os.O_RDONLY if stat.S_ISDIR(found.st_mode) else os.O_RDWR
            self.files[found.st_ino] = os.open(name, flags, dir_fd=directory)
        file = self.files[found.st_ino]
        return struct.pack("=Q32x", file) + attributes(file)

    def read_directory(self, handle: int, start: int, size: int) -> bytes:
        entries = b""
        for number, (name, is_directory) in enumerate(self.listings[handle][start:], start + 1):
            kind = (stat.S_IFDIR if is_directory else stat.S_IFREG) >> 12
            entry = struct.pack("=QQII", 1, number, len(name), kind) + name + bytes(-len(name) % 8)
            if len(entries) + len(entry) > size:
                break
            entries += entry
        return entries

    def respond(self, operation: int, node: int, body: bytes) -> bytes:
        file = self.root if node == 1 else node
        if operation == INIT:
            return struct.pack("=II4xI4xI40x", 7, 31, BIG_WRITES, MAX_WRITE_BYTES)
        if operation == SETATTR and body[0] & SETS_SIZE:
            os.ftruncate(file, struct.unpack_from("=16xQ", body)[0])
        if operation in (GETATTR, SETATTR):
            return bytes(16) + attributes(file)
        if operation in (READ, WRITE):
            position, size = struct.unpack_from("=8xQI", body)
            if operation == READ:
                return os.pread(file, size, position)
            return struct.pack("=I4x", os.pwrite(file, body[WRITE_HEADER_BYTES:], position))
        fixed_sizes = {OPEN: 16, STATFS: 80, RELEASE: 0, RELEASEDIR: 0}
        if operation in fixed_sizes:
            return bytes(fixed_sizes[operation])
        return self.respond_for_directory(operation, file, body)

    def respond_for_directory(self, operation: int, directory: int, body: bytes) -> bytes:
        if operation == LOOKUP:
            return self.entry(directory, stored_name(directory, body))
        if operation == OPENDIR:
            self.listings.append([(it.name.encode(), it.is_dir()) for it in os.scandir(directory)])
            return struct.pack("=Q8x", len(self.listings) - 1)
        if operation == READDIR:
            return self.read_directory(*struct.unpack_from("=QQI", body))
        if operation == MKDIR:
            name = stored_name(directory, body[8:])
            os.mkdir(name, dir_fd=directory)
            return self.entry(directory, name)
        if operation == CREATE:
            name = stored_name(directory, body[16:])
            os.close(os.open(name, os.O_CREAT, 0o600, dir_fd=directory))
            return self.entry(directory, name) + bytes(16)
        if operation == UNLINK:
            os.unlink(stored_name(directory, body), dir_fd=directory)
        elif operation == RMDIR:
            os.rmdir(stored_name(directory, body), dir_fd=directory)
        elif operation == RENAME:
            node, (old, new, _) = struct.unpack_from("=Q", body)[0], body[8:].split(b"\0")
            target = self.root if node == 1 else node
            names = stored_name(directory, old), stored_name(target, new)
            os.rename(*names, src_dir_fd=directory, dst_dir_fd=target)
        else:
            raise OSError(errno.ENOSYS, "a node does not need it")
        return b""


def serve(kernel: int, tree: Tree) -> None:
    while 0 not in select.select([kernel, 0], [], [])[0]:
        try:
            request = os.read(kernel, 2 * MAX_WRITE_BYTES)
        except BlockingIOError:
            # The request of a killed process is withdrawn.
            continue
        operation, number, node = struct.unpack_from("=4xIQQ", request)
        if operation not in WITHOUT_RESPONSE:
            try:
                code, body = 0, tree.respond(operation, node, request[HEADER_BYTES:])
            except OSError as error:
                code, body = -(error.errno or errno.EIO), b""
            os.write(kernel, struct.pack("=IiQ", 16 + len(body), code, number) + body)


def mount(path: str) -> None:
    tree = Tree(os.open(path, os.O_RDONLY))
    kernel = os.open("/dev/fuse", os.O_RDWR | os.O_NONBLOCK)
    options = f"fd={kernel},rootmode={stat.S_IFDIR:o},user_id=0,group_id=0".encode()
    if ctypes.CDLL(None, use_errno=True).mount(b"caseless", path.encode(), b"fuse", 0, options):
        sys.exit(f"cannot mount {path}: {os.strerror(ctypes.get_errno())}")
    if os.fork() == 0:
        try:
            serve(kernel, tree)
        finally:
            # The last process of a namespace unmounts the file system, and would wait for itself.
            os.close(kernel)


if __name__ == "__main__":
    mount(sys.argv[1])
