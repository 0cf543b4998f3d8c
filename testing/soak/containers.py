"""What a container gives a node: a network, a disk, a memory limit, and new mounts at each start.

The soak itself runs in a new network namespace, where a bridge connects it to those of the nodes.
"""

import os
import subprocess
import sys
from pathlib import Path

from .volumes import NodeDisk

# The address of the clients and of MinIO.
HUB = "10.46.0.254"
# No interface has this address, so frames to it are dropped without an error.
NOWHERE = "02:00:00:00:00:00"
ENTER = 'echo $$ > "$1/cgroup.procs" && mount --bind "$2" "$2" && shift 2 && exec "$@"'


def run_ip(prefix: list[str], *lines: str) -> None:
    subprocess.run([*prefix, "ip", "-batch", "-"], input="\n".join(lines), text=True, check=True)


def create_bridge() -> None:
    run_ip(
        [],
        "link set lo up",
        "link add name hub address 02:00:00:00:00:fe type bridge",
        f"address add {HUB}/24 dev hub",
        "link set hub up",
    )


def share_mounts(directory: Path) -> None:
    """Lets an unmount reach the nodes' namespaces, which would otherwise keep the page cache."""
    subprocess.run(["mount", "--bind", "--make-shared", directory, directory], check=True)


class MemoryLimit:
    """A cgroup. Exits if none can be created, because a soak without the limit proves less."""

    def __init__(self, name: str, limit_bytes: int) -> None:
        lines = Path("/proc/self/cgroup").read_text().splitlines()
        own = dict(line.split(":", 2)[1:] for line in lines)
        if "memory" in own:
            self.path = Path(f"/sys/fs/cgroup/memory{own['memory']}") / name
            limit, self.events = "memory.limit_in_bytes", "memory.oom_control"
            swap, swap_bytes = "memory.memsw.limit_in_bytes", limit_bytes
        else:
            # In version 2, only the root can have both processes and children with a limit.
            self.path = Path("/sys/fs/cgroup") / name
            limit, self.events = "memory.max", "memory.events"
            swap, swap_bytes = "memory.swap.max", 0
        try:
            self.path.mkdir()
            (self.path / limit).write_text(str(limit_bytes))
            if (self.path / swap).exists():
                (self.path / swap).write_text(str(swap_bytes))
            self.oom_kills()
        except OSError as error:
            sys.exit(f"failed: cannot create a cgroup with a memory limit: {error}")

    def oom_kills(self) -> int:
        events = dict(line.split() for line in (self.path / self.events).read_text().splitlines())
        return int(events["oom_kill"])


class Container:
    def __init__(self, number: int, directory: Path, limit_bytes: int) -> None:
        self.address = f"10.46.0.{number}"
        directory.mkdir()
        self.disk = NodeDisk(directory)
        self.volume = self.disk.path / "data"
        self.volume.mkdir()
        network = directory / "network"
        network.touch()
        subprocess.run(["unshare", f"--net={network}", "true"], check=True)
        self.network, self.inside = network, ["nsenter", f"--net={network}"]
        run_ip(
            [],
            f"link add name node{number} type veth peer name eth0 netns {network}",
            f"link set node{number} master hub up",
        )
        run_ip(
            self.inside,
            "link set lo up",
            f"address add {self.address}/24 dev eth0",
            "link set eth0 up",
        )
        self.memory = MemoryLimit(f"milena-soak-{os.getpid()}-{number}", limit_bytes)

    def wrap(self, command: list[str]) -> list[str]:
        """Returns a command that runs `command` in the container, under the same process id."""
        paths = [str(self.memory.path), str(self.volume)]
        unshare = ["unshare", "--mount", "--propagation=slave"]
        return [*self.inside, *unshare, "sh", "-c", ENTER, "-", *paths, *command]

    def drop_packets_to(self, address: str) -> None:
        run_ip(self.inside, f"neighbor replace {address} lladdr {NOWHERE} dev eth0 nud permanent")

    def reconnect(self) -> None:
        run_ip(self.inside, "neighbor flush dev eth0 nud permanent")

    def remove(self) -> None:
        """Removes all but the disk's image. The node must have exited."""
        self.disk.unmount()
        self.memory.path.rmdir()
        subprocess.run(["umount", self.network], check=True)
