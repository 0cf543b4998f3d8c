"""File systems on throttled loop devices, and their faults. `cleanup` undoes what each sets up."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import faulty_image
from launcher import Process, until

IMAGE_BYTES = 16 << 30
# The options of mkfs and of mount. Nothing is left to be initialized during a measurement.
FILE_SYSTEMS = {
    "ext4": ("-O has_journal -E nodiscard,lazy_itable_init=1,lazy_journal_init=1", "noinit_itable"),
    "xfs": ("-K", "defaults"),
}
CGROUPS = Path("/sys/fs/cgroup")
# It thaws at the end of its input too, so also if this program is killed.
FREEZE = 'fsfreeze --freeze "$0" && { trap "" PIPE; echo; read -r _; fsfreeze --unfreeze "$0"; }'


def check(holds: bool, violation: str) -> None:
    if not holds:
        raise RuntimeError(violation)


def prepare(*command: object) -> str:
    """Runs a command that this machine may not support, and returns its output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    check(done.returncode == 0, f"{' '.join(words)}: {done.stderr.strip()}")
    return done.stdout.strip()


class Throttle:
    """A cgroup that limits the speed of each device separately."""

    def __init__(self, cleanup: ExitStack, bytes_per_second: int) -> None:
        self.bytes_per_second = bytes_per_second
        self.is_v1 = (CGROUPS / "blkio").is_dir()
        self.path = (CGROUPS / "blkio" if self.is_v1 else CGROUPS) / f"disk-waits-{os.getpid()}"
        self.path.mkdir()
        cleanup.callback(self.path.rmdir)
        advice = f"write +io to {CGROUPS}/cgroup.subtree_control"
        check(self.is_v1 or (self.path / "io.max").exists(), f"no I/O controller; {advice}")

    def limit(self, disk: Disk) -> None:
        device, rate = disk.path.stat().st_dev, self.bytes_per_second
        number = f"{os.major(device)}:{os.minor(device)}"
        if self.is_v1:
            for kind in ("read", "write"):
                (self.path / f"blkio.throttle.{kind}_bps_device").write_text(f"{number} {rate}")
        else:
            (self.path / "io.max").write_text(f"{number} rbps={rate} wbps={rate}")

    def wrap(self, command: list[str]) -> list[str]:
        """Returns a command that runs `command` in the cgroup."""
        return ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', str(self.path), *command]


class Disk:
    """A mounted file system. Only one on a faulty device can be paused or slowed."""

    def __init__(
        self,
        cleanup: ExitStack,
        path: Path,
        file_system: str,
        is_faulty: bool = False,
        limits: faulty_image.Limits | None = None,
    ) -> None:
        self.path, self.data = path, path / "data"
        image = path.with_suffix(".image")
        with image.open("wb") as file:
            file.truncate(IMAGE_BYTES)
        format_options, mount_options = FILE_SYSTEMS[file_system]
        prepare(f"mkfs.{file_system}", "-q", *format_options.split(), image)
        if is_faulty:
            host = image.stat().st_dev
            command = [sys.executable, faulty_image.__file__, str(image)]
            self.medium = Process(command, path.with_suffix(".log"))
            cleanup.callback(self.medium.kill)
            until("FUSE serves the image", lambda: image.stat().st_dev != host, 10, 0.01)
            cleanup.callback(prepare, "umount", "--lazy", image)
        elif limits:
            limit_image(cleanup, image, limits)
        # Without direct I/O, the page cache of the image would hide the disk.
        device = prepare("losetup", "--find", "--show", "--direct-io=on", "-b", 512, image)
        cleanup.callback(prepare, "losetup", "--detach", device)
        mount(cleanup, path, "-o", mount_options, device)
        journal = Path(f"/proc/fs/jbd2/{Path(device).name}-8")
        check(file_system != "ext4" or journal.exists(), "ext4 has no journal")

    def sync(self) -> None:
        prepare("sync", "--file-system", self.path)

    def time_synced_write(self) -> float:
        began_at = time.monotonic()
        with (self.path / "witness").open("ab", buffering=0) as file:
            file.write(b"x")
            os.fsync(file.fileno())
        return time.monotonic() - began_at

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Blocks every change to the file system."""
        check(self.path.is_mount(), f"{self.path} is not a mount point")
        command, pipe = ["sh", "-c", FREEZE, str(self.path)], subprocess.PIPE
        with ThreadPoolExecutor() as pool:
            freezer = subprocess.Popen(command, stdin=pipe, stdout=pipe, start_new_session=True)
            try:
                check(bool(freezer.stdout and freezer.stdout.readline()), "fsfreeze has failed")
                witness = pool.submit(self.time_synced_write)
                yield
                check(not witness.done(), "the frozen file system has accepted a write")
            finally:
                freezer.communicate(b"\n")

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Blocks the device's requests, while the file system accepts changes."""
        with ThreadPoolExecutor() as pool:
            self.medium.freeze()
            try:
                # A sync would start a commit of the journal, for which the broker could wait.
                device = prepare("findmnt", "--noheadings", "--output=SOURCE", self.path)
                read = ["dd", f"if={device}", "of=/dev/null", "iflag=direct", "count=1"]
                witness = pool.submit(prepare, *read)
                yield
                check(not witness.done(), "the paused device has served a read")
            finally:
                self.medium.resume()

    @contextmanager
    def slowed(self) -> Iterator[Future[float]]:
        """Makes syncs slow, and yields the seconds that one takes."""
        with ThreadPoolExecutor() as pool:
            self.medium.process.send_signal(signal.SIGUSR1)
            try:
                witness = pool.submit(self.time_synced_write)
                yield witness
                check(witness.result() >= faulty_image.SLOW_FLUSH_SECONDS, "a sync was not slow")
            finally:
                self.medium.process.send_signal(signal.SIGUSR2)


def limit_image(cleanup: ExitStack, image: Path, limits: faulty_image.Limits) -> None:
    numbers = limits.seconds_per_request, limits.requests_per_second, limits.bytes_per_second
    # A busy machine must not slow the device further.
    command = ["nice", "-n", "-15", sys.executable, faulty_image.__file__, str(image)]
    pipe = subprocess.PIPE
    server = subprocess.Popen([*command, *map(str, numbers)], stdin=pipe, stdout=pipe)
    check(bool(server.stdout and server.stdout.readline()), "FUSE does not serve the image")
    cleanup.callback(prepare, "umount", "--lazy", image)
    cleanup.enter_context(server)


def mount(cleanup: ExitStack, path: Path, *arguments: str) -> None:
    path.mkdir()
    prepare("mount", *arguments, path)
    cleanup.callback(prepare, "umount", path)
