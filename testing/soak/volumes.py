"""A node's own file system on a loop device, which can pause, fill up and lose its page cache."""

import contextlib
import os
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

from disk_rig import Disk, UnavailableError, Volume, prepare

from .ledger import require
from .state import retry

# It thaws when its input closes, so also if the soak is killed. A node cannot exit before.
KEEPER = 'trap "" HUP INT PIPE TERM; fsfreeze -f "$0" || exit; echo; read _; exec fsfreeze -u "$0"'


class NodeDisk(Disk):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory, "ext4", Volume(is_large=True, sector_bytes=4096))
        # Held while the files are measured or unavailable.
        self.lock = threading.Lock()
        try:
            self.format_and_mount()
        except UnavailableError:
            self.unmount()
            raise
        # A busy device is detached at its last close, so when this process ends in any way.
        os.open(str(self.device), os.O_RDONLY)
        prepare("losetup", "--detach", self.device)
        # Otherwise the image is cached too, within the node's memory limit.
        prepare("losetup", "--direct-io=on", self.device)

    def require_mounted(self) -> None:
        """Without the mount, a fault would hit the machine's own file system."""
        require(self.path.is_mount(), f"{self.path} is not mounted")

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self.require_mounted()
        command, pipe = ["sh", "-c", KEEPER, str(self.path)], subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, process_group=0) as keeper:
            require(keeper.stdout and keeper.stdout.readline(), f"cannot freeze {self.path}")
            yield

    def fill(self) -> None:
        self.require_mounted()
        super().fill()

    def cut_off(self) -> None:
        self.require_mounted()
        super().cut_off()

    def remount(self) -> None:
        # A child of another thread can hold a descriptor until it executes its program.
        retry(f"remount {self.path}", super().remount, UnavailableError)
