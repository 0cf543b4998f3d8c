"""Scenarios in which a data directory runs out of space, and heals."""

import errno
import os
import shutil
import socket
import struct
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from disk_rig import Load, Node, Run, UnavailableError, check, prepare, until

LOW, FULL = "is almost full", "disk is full"
VALUE_BYTES = 100_000
PARTITIONS = 6
RESERVE_FILES = 4
XFS_CREATE_BYTES = 256 << 10
OFFSET_COMMIT, FIND_COORDINATOR = 8, 10
# The most that offset.metadata.max.bytes allows by default.
METADATA_BYTES = 4096


def free_share(run: Run) -> float:
    usage = shutil.disk_usage(run.disk.path)
    return usage.free / usage.total


def leave(run: Run, share: float) -> None:
    """Lets another program take all but a share of the disk."""
    usage = shutil.disk_usage(run.disk.path)
    with (run.disk.path / "filler").open("ab") as filler:
        os.posix_fallocate(filler.fileno(), filler.tell(), usage.free - int(usage.total * share))
    run.disk.sync()


def produce_bulk(node: Node, count: int = 40, value_bytes: int = VALUE_BYTES) -> bool:
    """Returns whether all records were acknowledged. Their keys spread them over the partitions."""
    records = "".join(f"{key}:{'v' * value_bytes}\n" for key in range(count))
    return node.call("topic produce orders -K : --timeout 3", records).returncode == 0


def start_alone(run: Run, *settings: str) -> tuple[Node, Load]:
    node = run.add_node([run.disk.path / "data"], *settings)
    load = Load(node, "--partitions 1")
    until("the node has its reserve", (run.disk.path / "data/reserve").exists)
    return node, load


def start_three(run: Run, *settings: str) -> tuple[Node, Node]:
    """Returns the first node, and the third, which has the small disk."""
    first = run.add_node([run.root / "node1"], *settings)
    until("the first node is healthy", lambda: first.is_healthy(1))
    run.add_node([run.root / "node2"], *settings)
    small = run.add_node([run.disk.path / "data"], *settings)
    until("the cluster is healthy", lambda: first.is_healthy(3))
    options = f"--partitions {PARTITIONS} --replicas 3 -c min.insync.replicas=2"
    check(first.call(f"topic create orders {options}").returncode == 0, "no topic")
    return first, small


def fill_with_records(node: Node, is_full: Callable[[], bool]) -> None:
    def has_filled() -> bool:
        produce_bulk(node)
        return is_full()

    until("records have filled the disk", has_filled, timeout_seconds=600)


def delete_topic_and_heal(run: Run, first: Node) -> None:
    until("the topic is deleted", lambda: first.call("topic delete orders -y").returncode == 0)
    until("the topic's space is free", lambda: free_share(run) > 0.5)
    until("the cluster is healthy again", lambda: first.is_healthy(3) and not first.reports(FULL))


def full_follower(run: Run) -> None:
    """Replication fills the smallest of three disks. It restarts, and a deletion heals it."""
    first, small = start_three(run)
    fill_with_records(first, lambda: first.reports(FULL))
    for _ in range(3):
        produce_bulk(first)
    small.check_alive()
    run.disk.sync()
    kept = sorted(it.name for it in (run.disk.path / "data").glob("reserve*"))
    check(len(kept) >= RESERVE_FILES, f"followers have used reserve files; {kept} remain")
    # Btrfs reports an allocation only after its next commit, so records can overshoot there.
    if run.disk.file_system != "btrfs":
        check(free_share(run) > 1 / 128, "followers have used up the reserve")
    small.stop()
    small.start()
    until("the full node serves again", lambda: small.call("topic list").returncode == 0)
    until("health reports the disk again", lambda: first.reports(FULL))
    delete_topic_and_heal(run, first)
    small.check_alive()


def full_leader(run: Run) -> None:
    """The leader of some partitions fills up. Two replicas have space, so all take writes."""
    first, small = start_three(run)
    leave(run, 0.15)
    fill_with_records(first, lambda: first.reports(FULL))
    acknowledged = []

    def takes_writes(prefix: str) -> bool:
        for partition in range(PARTITIONS):
            value = f"{prefix}-{partition}-{time.monotonic()}-".ljust(VALUE_BYTES, "v")
            if first.call(f"topic produce orders -p {partition} --timeout 5", value).returncode:
                return False
            acknowledged.append(value)
        return True

    # Less than replica.lag.time.max.ms, after which the full replicas would leave the ISR anyway.
    until("all partitions take writes", lambda: takes_writes("first"), timeout_seconds=20)
    for _ in range(5):
        check(takes_writes("later"), "a partition has stopped taking writes")
    check(not first.is_healthy(3), "a cluster with a full disk is healthy")
    run.disk.free()
    until("the cluster is healthy again", lambda: first.is_healthy(3))
    check(set(acknowledged) <= set(first.consume()), "acknowledged records are lost")
    small.check_alive()


def filled_by_earlier_release(run: Run) -> None:
    """The followers of an earlier release use up the disk and its reserve. An upgrade heals it."""
    if not run.earlier_binary:
        raise UnavailableError("name a release up to e879711d with --earlier-binary")
    # XFS creates no file with less free space, and a start may find nothing that it can free.
    spare = run.disk.path / "spare"
    spare.write_bytes(bytes(XFS_CREATE_BYTES if run.disk.file_system == "xfs" else 0))
    (run.disk.path / "filler").touch()
    current, run.binary = run.binary, run.earlier_binary
    first, small = start_three(run)
    # As that node leads nothing, only replication fills its disk.
    small.stop()
    until("the others lead", lambda: produce_bulk(first))
    small.start()
    fill_with_records(first, lambda: not (run.disk.path / "data/reserve").exists())
    for value_bytes in (VALUE_BYTES, 5000, 500):
        produce_bulk(first, 200, value_bytes)
    small.stop()
    run.disk.fill()
    spare.unlink()
    run.disk.sync()
    small.binary = current
    small.start()
    until("the full node serves", lambda: small.reports(FULL))
    delete_topic_and_heal(run, first)
    small.stop()
    small.binary = run.earlier_binary
    small.start()
    until("the cluster is healthy after a rollback", lambda: first.is_healthy(3))


def last_byte(run: Run) -> None:
    """A node starts although another program takes all free space before each start."""
    node, load = start_alone(run)
    check(load.produce(100, VALUE_BYTES), "a record was rejected")
    # Each start uses up a reserve file, and the last ones find none.
    for _ in range(5):
        node.stop()
        run.disk.fill()
        node.start()
        until("the node reports its disk", lambda: node.reports(FULL))
    load.check_nothing_is_lost()
    check(node.call("topic delete orders -y").returncode == 0, "the topic cannot be deleted")
    until("the topic's space is free", lambda: not node.reports(FULL))
    node.check_alive()


def low_disk(run: Run) -> None:
    """At 97 %, health and the log warn, and records are still accepted."""
    node, load = start_alone(run)
    leave(run, 0.03)
    until("health warns", lambda: node.reports(LOW))
    check(LOW in node.log.read_text(), "the log is silent")
    check(load.produce(10), "a record was rejected")
    run.disk.free()
    until("the warning ends", lambda: not node.reports(LOW))


def one_partition(run: Run) -> None:
    """One partition fills the disk. Each of the manual's commands frees space."""
    node, load = start_alone(run)

    def trim(time_ms: int) -> str:
        return f"topic trim orders -y --before-time {time_ms}"

    def shorten(time_ms: int) -> str:
        return f"topic alter orders --set retention.ms={time.time_ns() // 10**6 - time_ms}"

    for command in (trim, shorten):
        fill_with_records(node, lambda: free_share(run) < 0.3)
        older_than_ms = time.time_ns() // 10**6
        fill_with_records(node, lambda: node.reports(FULL))
        check(node.call(command(older_than_ms)).returncode == 0, f"{command.__name__} failed")
        # Sooner than the newer records expire.
        until("space is free", lambda: free_share(run) > 0.2, timeout_seconds=20)
        until("records are accepted again", lambda: load.produce(10))
    node.check_alive()


def request(connection: socket.socket, key: int, version: int, body: bytes) -> bytes:
    frame = struct.pack(">hhih", key, version, 0, -1) + body
    connection.sendall(struct.pack(">i", len(frame)) + frame)
    (length,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
    return connection.recv(length, socket.MSG_WAITALL)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def commit(connection: socket.socket) -> bool:
    partition = struct.pack(">iiq", 1, 0, 0) + string("m" * METADATA_BYTES)
    member = string("group") + struct.pack(">i", -1) + string("") + struct.pack(">q", -1)
    topics = struct.pack(">i", 1) + string("orders") + partition
    return request(connection, OFFSET_COMMIT, 2, member + topics).endswith(b"\0\0")


def committed_offsets(run: Run) -> None:
    """Offset commits go on on a full disk, because compaction frees what they use."""
    node, _ = start_alone(run, "log.cleaner.backoff.ms=2000")
    host, port = node.address.split(":")
    with socket.create_connection((host, int(port))) as connection:
        request(connection, FIND_COORDINATOR, 0, string("group"))
        until("an offset is committed", lambda: commit(connection))
        leave(run, 0.06)
        fill_with_records(node, lambda: node.reports(FULL))
        # Twice the reserve.
        for _ in range(shutil.disk_usage(run.disk.path).total // 32 // METADATA_BYTES):
            until("an offset is committed on the full disk", lambda: commit(connection))
    for name in ("reserve", "reserve-start", "reserve-metadata"):
        check((run.disk.path / "data" / name).exists(), f"offsets have used {name}")
    node.check_alive()


def no_inodes(run: Run) -> None:
    """Another program uses up the inodes of a disk that has free space."""
    node, load = start_alone(run)
    many = run.disk.path / "many"
    many.mkdir()
    try:
        for number in range(os.statvfs(many).f_ffree + 1):
            (many / str(number)).touch()
    except OSError as error:
        check(error.errno == errno.ENOSPC, f"cannot create a file: {error}")
    until("health reports the disk", lambda: node.reports(FULL))
    node.stop()
    node.start()
    until("the node reports its disk", lambda: node.reports(FULL))
    shutil.rmtree(many)
    until("records are accepted again", lambda: load.produce(10))


def copied_while_busy(run: Run) -> None:
    """The disk fills right after `cp -a`, which shares the blocks of the write buffer on XFS."""
    node, load = start_alone(run)
    data = run.disk.path / "data"

    def produce_until(is_done: Callable[[], bool]) -> None:
        while not is_done() and node.exit_status() is None:
            load.produce(40, VALUE_BYTES)

    def has_buffer() -> bool:
        # A read from the disk suspends buffering for 30 s, and then a GiB must still be free.
        load.produce(15, VALUE_BYTES)
        return (data / "write-buffer").exists() or run.disk.file_system == "btrfs"

    def is_full() -> bool:
        # The node frees its write buffer.
        run.disk.fill()
        return not load.produce(10, VALUE_BYTES) and node.reports(FULL)

    for number in range(3):
        until("the write buffer is in use", has_buffer)
        load.produce(100, VALUE_BYTES)
        with ThreadPoolExecutor(1) as threads:
            copied = threads.submit(copy_and_fill, run, node, run.disk.path / f"copy{number}")
            produce_until(copied.done)
            copied.result()
        until("the node reports a full disk", is_full)
        check("is offline" not in node.log.read_text(), "the directory is offline")
        load.check_nothing_is_lost()
        run.disk.free()
        until("records are accepted again", lambda: load.produce(10))
    node.restart()
    load.check_nothing_is_lost()


def copy_and_fill(run: Run, node: Node, target: Path) -> None:
    """The node is paused, so that it cannot notice the shrinking space and leave its buffer."""
    with node.paused():
        prepare("cp", "-a", "--reflink=auto", run.disk.path / "data", target)
        run.disk.fill()
