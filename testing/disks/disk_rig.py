"""File systems in image files, and the nodes that run on them."""

import contextlib
import errno
import fcntl
import json
import os
import re
import shutil
import signal
import struct
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "harness"))
from launcher import launch, serve_command

# XFS needs at least 300 MB.
IMAGE_BYTES = {"ext4": 128 << 20, "xfs": 320 << 20, "btrfs": 256 << 20}
# Fast writes need 1 GiB of free space. The image is sparse.
LARGE_IMAGE_BYTES = 2 << 30
# The tmpfs under a thin volume: the sync journal, and some more.
POOL_BYTES = 256 << 20
FS_IOC_SHUTDOWN = 0x8004587D
SHUTDOWN_WITHOUT_FLUSH = 2
TIMEOUT_SECONDS = 90


class ScenarioError(Exception):
    """A node did not behave as the manual says."""


class UnavailableError(Exception):
    """This machine cannot run a scenario."""


def check(holds: bool, what: str) -> None:
    if not holds:
        raise ScenarioError(what)


def until(what: str, holds: Callable[[], bool], timeout_seconds: int = TIMEOUT_SECONDS) -> None:
    deadline = time.monotonic() + timeout_seconds
    while not holds():
        check(time.monotonic() < deadline, f"timed out waiting until {what}")
        time.sleep(0.3)


def prepare(*command: object) -> str:
    """Runs a command that this machine may not support, and returns its output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise UnavailableError(f"{' '.join(words)}: {done.stderr.strip()}")
    return done.stdout.strip()


def fill(directory: Path) -> None:
    with (directory / "filler").open("ab", buffering=0) as filler:
        # Allocating is faster than writing, and leaves the image sparse.
        with contextlib.suppress(OSError):
            free_bytes = shutil.disk_usage(directory).free
            os.posix_fallocate(filler.fileno(), filler.tell(), free_bytes - (8 << 20))
        # Delayed allocation gives some space back at each sync.
        for chunk_bytes in (1 << 20, 4096, 4096):
            try:
                while True:
                    filler.write(b"x" * chunk_bytes)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
            subprocess.run(["sync", "-f", str(directory)], check=True)


@dataclass(frozen=True)
class Volume:
    """The device that a scenario needs."""

    is_large: bool = False
    # Whether its blocks come from a pool that can run out, so that writes fail.
    is_thin: bool = False
    sector_bytes: int = 512


class Disk:
    """A file system in an image file."""

    def __init__(self, root: Path, file_system: str, volume: Volume) -> None:
        self.file_system, self.volume = file_system, volume
        self.pool = root / "pool"
        self.image = self.pool / "image"
        self.path = root / "disk"
        self.device: str | None = None
        self.pool.mkdir()
        self.path.mkdir()

    def format_and_mount(self) -> None:
        if self.volume.is_thin:
            prepare("mount", "-t", "tmpfs", "-o", f"size={POOL_BYTES}", "tmpfs", self.pool)
        self.image.unlink(missing_ok=True)
        is_large, sector_bytes = self.volume.is_large, self.volume.sector_bytes
        with self.image.open("wb") as image:
            image.truncate(LARGE_IMAGE_BYTES if is_large else IMAGE_BYTES[self.file_system])
        self.device = prepare("losetup", "-f", "--show", "-b", sector_bytes, self.image)
        options: list[object] = []
        if sector_bytes > 4096:
            options = ["-b", f"size={sector_bytes}", "-s", f"size={sector_bytes}"]
        elif self.volume.is_thin:
            options = ["-J", "size=8", "-N", 2048, "-E", "lazy_itable_init=0"]
        elif self.file_system == "ext4":
            # No blocks are kept for root, which the nodes run as.
            options = ["-m", 0]
        prepare(f"mkfs.{self.file_system}", "-q", *options, self.device)
        if self.volume.is_thin:
            # The metadata has its blocks, so that only writes of data fail.
            with self.image.open("r+b") as image:
                for start, length in self.metadata_ranges():
                    os.posix_fallocate(image.fileno(), start, length)
        prepare("mount", self.device, self.path)

    def metadata_ranges(self) -> Iterator[tuple[int, int]]:
        """The bytes of an empty ext4 that are in use."""
        report = prepare("dumpe2fs", self.device)
        block_bytes, end = int(re.findall(r"Block size: +(\d+)", report)[0]), 0
        for first, last in re.findall(r"  Free blocks: (\d+)-(\d+)", report):
            if int(first) > end:
                yield end * block_bytes, (int(first) - end) * block_bytes
            end = int(last) + 1

    def remount(self) -> None:
        """Empties the page cache."""
        prepare("umount", self.path)
        prepare("mount", self.device, self.path)

    def unmount(self) -> None:
        """Also detaches the loop device. Does nothing if the disk is not mounted."""
        commands = [["umount", str(self.path)]]
        commands += [["losetup", "-d", self.device]] if self.device else []
        commands += [["umount", "--lazy", str(self.pool)]] if self.volume.is_thin else []
        for command in commands:
            subprocess.run(command, capture_output=True, check=False)
        self.device = None

    def fill(self) -> None:
        fill(self.path)

    def free(self) -> None:
        (self.path / "filler").unlink()
        self.sync()

    def sync(self) -> None:
        subprocess.run(["sync", "-f", str(self.path)], check=True)

    def shut_down(self) -> None:
        """Does what the file system does after an I/O error."""
        self.sync()
        self.cut_off()

    def cut_off(self) -> None:
        """Stops all writes at once, as when the device is detached."""
        descriptor = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, FS_IOC_SHUTDOWN, struct.pack("I", SHUTDOWN_WITHOUT_FLUSH))
        except OSError as error:
            message = f"this kernel cannot shut down {self.file_system}: {error}"
            raise UnavailableError(message) from error
        finally:
            os.close(descriptor)


class Node:
    """A process of `milena serve`."""

    def __init__(self, run: "Run", node_id: int, directories: list[Path]) -> None:
        self.binary = run.binary
        self.address = f"127.0.0.1:{run.first_port + 2 * node_id}"
        self.http = f"http://127.0.0.1:{run.first_port + 2 * node_id + 1}"
        self.log = run.root / f"node{node_id}.log"
        self.settings = [
            f"node.id={node_id}",
            f"listeners=PLAINTEXT://{self.address}",
            f"http.listeners={self.http}",
            f"log.dirs={','.join(map(str, directories))}",
        ]
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, join: "Node | None" = None) -> None:
        command = serve_command(self.binary, self.settings, join.address if join else None)
        self.process = launch(command, self.log)

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def send_signal(self, number: int) -> None:
        if self.process:
            self.process.send_signal(number)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.send_signal(signal.SIGCONT)

    def exit_status(self) -> int | None:
        return self.process.poll() if self.process else None

    def check_alive(self) -> None:
        check(self.exit_status() is None, f"the node ended with status {self.exit_status()}")

    def reports(self, text: str) -> bool:
        """Whether `milena cluster health` prints a text. Fails if the node has ended."""
        self.check_alive()
        return text in self.call("cluster health").stdout

    def call(self, line: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        command = [self.binary, *line.split(), "-b", self.address]
        return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)

    def launch_client(self, line: str) -> subprocess.Popen[bytes]:
        command = [self.binary, *line.split(), "-b", self.address]
        return launch(command, self.log.with_suffix(".client.log"))

    def is_healthy(self, nodes: int) -> bool:
        return self.call(f"cluster health --brokers {nodes} --voters {nodes}").returncode == 0

    def request(self, path: str, body: bytes | None = None) -> Any:
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(self.http + path, body, headers)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(request, timeout=TIMEOUT_SECONDS) as response:
            return json.load(response)

    def try_produce(self, value: str) -> bool:
        """One attempt, unlike the command line, which retries."""
        record = json.dumps({"value": {"type": "STRING", "data": value}}).encode()
        try:
            cluster = self.request("/v3/clusters")["data"][0]["cluster_id"]
            report = self.request(f"/v3/clusters/{cluster}/topics/orders/records", record)
        except OSError:
            self.check_alive()
            raise
        return bool(report["error_code"] == 200)

    def consume(self) -> list[str]:
        return self.call("topic consume orders --exit").stdout.splitlines()

    def restart(self) -> None:
        self.stop()
        self.start()
        until("the node is healthy after a restart", lambda: self.is_healthy(1))


class Run:
    """The disk and the nodes of one scenario."""

    def __init__(self, binary: str, first_port: int, root: Path, disk: Disk) -> None:
        self.binary, self.first_port, self.root, self.disk = binary, first_port, root, disk
        self.earlier_binary: str | None = None
        self.nodes: list[Node] = []

    def add_node(self, directories: list[Path], *settings: str) -> Node:
        node = Node(self, len(self.nodes) + 1, directories)
        node.settings += settings
        node.start(join=self.nodes[0] if self.nodes else None)
        self.nodes.append(node)
        return node


class Load:
    """Produces to a new topic, and remembers what was acknowledged."""

    def __init__(self, node: Node, options: str) -> None:
        until("the node is healthy", lambda: node.is_healthy(1))
        check(node.call(f"topic create orders {options}").returncode == 0, "no topic")
        self.node, self.sent = node, 0
        self.acknowledged: set[str] = set()

    def produce(self, count: int, value_bytes: int = 1000) -> bool:
        """Returns whether all records were acknowledged."""

        def attempt(value: str) -> bool:
            with contextlib.suppress(OSError, ScenarioError):
                return self.node.try_produce(value)
            return False

        values = [f"{self.sent + number}:".ljust(value_bytes, "v") for number in range(count)]
        self.sent += count
        with ThreadPoolExecutor(8) as threads:
            outcomes = list(threads.map(attempt, values))
        self.acknowledged |= {value for value, ok in zip(values, outcomes, strict=True) if ok}
        return all(outcomes)

    def check_nothing_is_lost(self) -> None:
        lost = self.acknowledged - set(self.node.consume())
        check(not lost, f"{len(lost)} of {len(self.acknowledged)} acknowledged records are lost")
