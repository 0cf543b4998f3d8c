#!/usr/bin/env python3
"""Runs nodes on real file systems that fill up or fail. Needs root and loop devices.

Exits with 0 if all scenarios pass, 1 if one fails, and 2 if something that it needs is missing.
"""

import argparse
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import full_disks
from disk_rig import (
    IMAGE_BYTES,
    Disk,
    Load,
    Run,
    ScenarioError,
    UnavailableError,
    Volume,
    check,
    fill,
    prepare,
    until,
)


def full_disk(run: Run) -> None:
    """Another program fills the only disk of a node, and frees it again."""
    node = run.add_node([run.disk.path / "data"])
    until("the node is healthy", lambda: node.is_healthy(1))
    check(node.call("topic create orders --partitions 1").returncode == 0, "no topic")
    acknowledged: list[str] = []

    def produce(value_bytes: int) -> bool:
        value = f"{len(acknowledged)}:".ljust(value_bytes, "v")
        is_acknowledged = node.try_produce(value)
        acknowledged.extend([value] if is_acknowledged else [])
        return is_acknowledged

    # Small batches are copied into the mapping, large ones are written with a system call.
    for value_bytes in (10, 20_000):
        until("records are accepted", lambda: produce(100_000) and produce(10))
        until("the node has its reserve", (run.disk.path / "data/reserve").exists)
        run.disk.fill()
        produce(value_bytes)
        is_rejected = not all(produce(max(value_bytes, 4_000)) for _ in range(500))
        check(is_rejected, "a full disk accepted every record")
        check(node.consume() == acknowledged, "the records differ while the disk is full")
        altered = node.call(f"topic alter orders --set retention.ms={10**9 + value_bytes}")
        check(altered.returncode == 0, f"the metadata cannot be changed: {altered.stderr}")
        node.check_alive()
        run.disk.free()
    until("records are accepted again", lambda: produce(10))
    until("the node is healthy again", lambda: node.is_healthy(1))
    node.restart()
    check(node.consume() == acknowledged, "the records differ after a restart")
    check(not list(run.disk.path.glob("data/*/*.quarantined")), "a partial batch was left")


def replace_disk(run: Run, holds_metadata: bool) -> None:
    """One of two disks shuts down, and is replaced as in docs/operate/disk-failures.md."""
    first = run.add_node([run.root / "node1"])
    until("the first node is healthy", lambda: first.is_healthy(1))
    run.add_node([run.root / "node2"])
    data = run.disk.path / "data"
    node = run.add_node(
        [data, run.root / "node3"] if holds_metadata else [run.root / "node3", data]
    )
    until("the cluster is healthy", lambda: first.is_healthy(3))
    check(first.call("topic create orders --partitions 6 --replicas 3").returncode == 0, "no topic")
    acknowledged: list[str] = []

    def produce_to_all(prefix: str) -> None:
        for partition in range(6):
            done = first.call(f"topic produce orders -p {partition}", f"{prefix}-{partition}\n")
            check(done.returncode == 0, f"partition {partition}: {done.stderr}")
            acknowledged.append(f"{prefix}-{partition}")
        check(sorted(first.consume()) == sorted(acknowledged), f"the records differ {prefix}")

    produce_to_all("before")
    run.disk.shut_down()
    produce_to_all("after")
    if holds_metadata:
        until("the node ends", lambda: node.exit_status() is not None)
        check(node.exit_status() == 1, f"the node ended with status {node.exit_status()}")
    else:
        node.check_alive()
        named = f"{data} of node 3"
        until("health names the disk", lambda: named in first.call("cluster health").stdout)
    errors = [line for line in node.log.read_text().splitlines() if "is offline, and" in line]
    check(len(errors) == 1 and str(data) in errors[0], f"not one line in the log: {errors}")

    node.stop()
    run.disk.unmount()
    run.disk.format_and_mount()
    node.start(join=first)
    until("the cluster is healthy again", lambda: first.is_healthy(3))
    check(any(data.glob("orders-*")) or holds_metadata, "the new disk got no replica")
    produce_to_all("replaced")


def use_journal(load: Load, data: Path) -> None:
    """Syncs many partitions at once, so that even a slow machine reaches the threshold."""
    load.node.call("topic create many --partitions 60 -c flush.messages=1")
    records = "".join(f"{key}:v\n" for key in range(200))

    def is_in_use() -> bool:
        load.node.call("topic produce many -K :", records)
        return (data / "loss-witness-syncs").exists()

    until("the sync journal is in use", is_in_use)
    check(load.produce(20), "a record was rejected")


def rejected_write_back(run: Run, has_fast_writes: bool) -> None:
    """A thin volume runs out of blocks, which leaves clean pages that the disk does not have."""
    data = run.disk.path / "data"
    node = run.add_node([data], f"milena.log.fast.writes.enable={str(has_fast_writes).lower()}")
    load = Load(node, "--partitions 1 -c flush.messages=1")
    if has_fast_writes:
        use_journal(load, data)
    check(load.produce(100), "a record was rejected")
    # The new directories get their blocks. If their write-back failed, ext4 would turn read-only.
    run.disk.sync()
    fill(run.disk.pool)
    until("a sync fails", lambda: not load.produce(40, 100_000))
    node.stop()
    (run.disk.pool / "filler").unlink()
    node.restart()
    until("records are accepted again", lambda: load.produce(100))
    node.stop()
    run.disk.remount()
    node.start()
    until("the node serves again", lambda: load.produce(1))
    load.check_nothing_is_lost()
    until("the node is healthy after the remount", lambda: node.is_healthy(1))


def error_seen_elsewhere(run: Run) -> None:
    """Another program's `syncfs` is the first to learn that the node's records were not written."""
    data = run.disk.path / "data"
    node = run.add_node([run.root / "node1", data], "milena.log.fast.writes.enable=false")
    # With this many logs in a directory, the node syncs the file system instead of each segment.
    Load(node, "--partitions 100")
    records = "".join(f"{key}:{'v' * 1000}\n" for key in range(1000))

    def produce() -> None:
        check(node.call("topic produce orders -K :", records).returncode == 0, "rejected")

    def reject_write_back() -> bool:
        produce()
        node.send_signal(signal.SIGSTOP)
        fill(run.disk.pool)
        synced = subprocess.run(["sync", "-f", str(data)], capture_output=True, check=False)
        (run.disk.pool / "filler").unlink()
        node.send_signal(signal.SIGCONT)
        return synced.returncode != 0

    # The marks get their blocks, so that their own sync does not fail.
    produce()
    run.disk.sync()
    until("a write-back fails", reject_write_back)
    until("the directory is offline", lambda: "is offline, and" in node.log.read_text())


def shared_blocks(run: Run) -> None:
    """The disk fills up after a reflink copy, so that no block can be overwritten."""
    data = run.disk.path / "data"
    node = run.add_node([data])
    load = Load(node, "--partitions 1 -c flush.messages=1")
    use_journal(load, data)
    prepare("cp", "-a", "--reflink=always", data, run.disk.path / "copy")
    # The segment gets new blocks for many small records, and the journal for few.
    check(load.produce(1, 10), "a record was rejected")
    run.disk.fill()
    for _ in range(5):
        load.produce(100, 10)
        node.check_alive()
    load.check_nothing_is_lost()
    run.disk.free()
    until("records are accepted again", lambda: load.produce(100))
    node.restart()
    load.check_nothing_is_lost()


def cut_off(run: Run) -> None:
    """A volume is cut off during buffered writes, and mounted again without a reboot."""
    data = run.disk.path / "data"
    node = run.add_node([data])
    load = Load(node, "--partitions 20 -c flush.messages=1")
    check(load.produce(200), "a record was rejected")
    producer = node.launch_client("bench produce --topic busy -s 60")
    try:
        until("the write buffer is in use", (data / "loss-witness-writes").exists)
        # The kernel writes the buffer's table and its chunks at different times.
        with (data / "write-buffer-table").open("rb") as table:

            def has_synced_chunk() -> bool:
                node.send_signal(signal.SIGSTOP)
                os.fsync(table.fileno())
                slots = os.pread(table.fileno(), 1 << 20, 0)
                lengths = (slots[at + 4 : at + 8] for at in range(0, len(slots) - 512, 512))
                if any(any(length) for length in lengths):
                    return True
                node.send_signal(signal.SIGCONT)
                return False

            until("the disk has a slot without its chunk", has_synced_chunk)
        run.disk.cut_off()
    finally:
        producer.kill()
        producer.wait()
    node.stop()
    run.disk.remount()
    node.start()
    until("the node serves again", lambda: load.produce(200))
    reports = sorted(it.parent.name for it in data.glob("orders-*/lost-records"))
    check(not reports, f"{len(reports)} synced partitions report a loss: {reports}")
    load.check_nothing_is_lost()


def large_sectors(run: Run) -> None:
    """The device rejects the direct writes of the write buffer and the sync journal."""
    node = run.add_node([run.disk.path / "data"])
    load = Load(node, "--partitions 1")
    for setting, value_bytes in (("flush.messages=1000000", 200_000), ("flush.messages=1", 100)):
        check(node.call(f"topic alter orders --set {setting}").returncode == 0, "not altered")
        for _ in range(4):
            values = [f"{load.sent + n}:".ljust(value_bytes, "v") for n in range(20)]
            load.sent += len(values)
            done = node.call("topic produce orders", "".join(f"{value}\n" for value in values))
            node.check_alive()
            check(done.returncode == 0 and load.produce(100), "a record was rejected")
            load.acknowledged.update(values)
    node.restart()
    load.check_nothing_is_lost()


def move_back(run: Run) -> None:
    """A replica moves back to a slow disk, which has not deleted its old log yet."""
    if not shutil.which("strace"):
        raise UnavailableError("strace is not installed")
    first, second = run.root / "data", run.disk.path / "data"
    node = run.add_node([first, second])
    until("the node is healthy", lambda: node.is_healthy(1))
    node.call("topic produce orders", "kept\n")

    def move_to(target: Path) -> None:
        def has_arrived() -> bool:
            report = node.call("cluster disks --json")
            check(bool(report.stdout), f"the node reports no disks: {report.stderr}")
            disks = json.loads(report.stdout)["brokers"][0]["directories"]
            check(all(it["state"] == "in service" for it in disks), f"a disk has failed: {disks}")
            return any(it["path"] == str(target) and it["replicas"] == 1 for it in disks)

        node.call(f"cluster disks move orders --broker 1 --to {target}")
        until(f"the replica is in {target}", has_arrived)

    move_to(first)
    pid = node.process.pid if node.process else 0
    # The end of a move reads this file, and then deletes the old log.
    delay = ["-e", "inject=openat:delay_enter=3s", "-P", f"{first}/orders-0/partition.metadata"]
    with subprocess.Popen(["strace", "-qqf", "-o", os.devnull, *delay, "-p", str(pid)]) as tracer:
        try:
            status = Path(f"/proc/{pid}/status")
            until("strace attaches", lambda: "TracerPid:\t0" not in status.read_text())
            move_to(second)
            move_to(first)
        finally:
            tracer.terminate()
    until("the node is healthy again", lambda: node.is_healthy(1))
    check(node.consume() == ["kept"], "the records differ after the moves")


SMALL = Volume()


@dataclass(frozen=True)
class Scenario:
    """What happens, and on which file systems and device."""

    play: Callable[[Run], None]
    file_systems: tuple[str, ...] = tuple(IMAGE_BYTES)
    volume: Volume = SMALL


THIN = Volume(is_large=True, is_thin=True)
SCENARIOS = {
    "full": Scenario(full_disk),
    "follower": Scenario(full_disks.full_follower),
    "leader": Scenario(full_disks.full_leader),
    "upgrade": Scenario(full_disks.filled_by_earlier_release),
    "last-byte": Scenario(full_disks.last_byte),
    "low": Scenario(full_disks.low_disk),
    "trim": Scenario(full_disks.one_partition),
    "offsets": Scenario(full_disks.committed_offsets),
    # The other file systems create inodes from free space.
    "inodes": Scenario(full_disks.no_inodes, ("ext4",)),
    "copy": Scenario(full_disks.copied_while_busy, volume=Volume(is_large=True)),
    "shutdown": Scenario(lambda run: replace_disk(run, holds_metadata=False)),
    "metadata": Scenario(lambda run: replace_disk(run, holds_metadata=True)),
    "move-back": Scenario(move_back, ("ext4",)),
    "thin": Scenario(lambda run: rejected_write_back(run, has_fast_writes=True), ("ext4",), THIN),
    "thin-without-fast-writes": Scenario(
        lambda run: rejected_write_back(run, has_fast_writes=False), ("ext4",), THIN
    ),
    "thin-shared": Scenario(error_seen_elsewhere, ("ext4",), THIN),
    "reflink": Scenario(shared_blocks, ("xfs",), Volume(is_large=True)),
    "cut-off": Scenario(cut_off, ("ext4", "xfs"), Volume(is_large=True)),
    "sectors": Scenario(large_sectors, ("xfs",), Volume(is_large=True, sector_bytes=16 << 10)),
}


@contextlib.contextmanager
def mounted(binary: str, first_port: int, file_system: str, volume: Volume) -> Iterator[Run]:
    if not shutil.which(f"mkfs.{file_system}"):
        raise UnavailableError(f"mkfs.{file_system} is not installed")
    with tempfile.TemporaryDirectory(prefix="milena-disks-") as root:
        run = Run(binary, first_port, Path(root), Disk(Path(root), file_system, volume))
        try:
            run.disk.format_and_mount()
            yield run
        except ScenarioError:
            for node in run.nodes:
                print(f"--- {node.log.name}", *node.log.read_text().splitlines()[-15:], sep="\n")
            raise
        finally:
            for node in run.nodes:
                node.stop()
            run.disk.unmount()


def enter_mount_namespace() -> None:
    """A namespace that another program starts would copy the mounts, and outlast their unmount."""
    marker = "DISKS_NAMESPACE"
    if marker not in os.environ:
        command = ["unshare", "--mount", sys.executable, *sys.argv]
        os.execvpe("unshare", command, os.environ | {marker: "1"})


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=os.environ.get("MILENA_BIN", "target/release/milena"))
    parser.add_argument("--earlier-binary", help="adds the scenario upgrade")
    parser.add_argument("--file-system", action="append", choices=list(IMAGE_BYTES))
    parser.add_argument("--scenario", action="append", choices=list(SCENARIOS))
    parser.add_argument("--first-port", type=int, default=24100, help="8 ports are used")
    arguments = parser.parse_args()
    if os.geteuid() != 0:
        print("NOT TESTED: mounting loop devices needs root")
        return 2
    if not shutil.which(arguments.binary):
        print(f"NOT TESTED: there is no {arguments.binary}; build it, or name it with --binary")
        return 2
    enter_mount_namespace()
    statuses = set()
    names = [name for name in SCENARIOS if name != "upgrade" or arguments.earlier_binary]
    for file_system in arguments.file_system or IMAGE_BYTES:
        for name in arguments.scenario or names:
            scenario = SCENARIOS[name]
            if file_system not in scenario.file_systems:
                continue
            try:
                with mounted(
                    arguments.binary, arguments.first_port, file_system, scenario.volume
                ) as run:
                    run.earlier_binary = arguments.earlier_binary
                    scenario.play(run)
                status, outcome = 0, "ok"
            except (ScenarioError, OSError) as error:
                status, outcome = 1, f"FAILED: {error}"
            except UnavailableError as error:
                status, outcome = 2, f"NOT TESTED: {error}"
            print(f"{file_system} {name}: {outcome}", flush=True)
            statuses.add(status)
    return 1 if 1 in statuses else max(statuses, default=2)


if __name__ == "__main__":
    sys.exit(main())
