"""Counters of processes and of the machine. Only their differences have a meaning."""

import os
import time
from collections.abc import Iterable
from pathlib import Path

SECTOR_BYTES = 512


def cpu_seconds(pids: Iterable[int]) -> float:
    # The clock ids of clock_getcpuclockid(3), which Python lacks.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def machine_cpu_seconds() -> float:
    """Includes kernel threads. The kernel measures idle time, but only samples busy time."""
    lines = [line for line in Path("/proc/stat").read_text().splitlines() if line[:3] == "cpu"]
    _, _, _, idle, io_wait, _, _, stolen, *_ = map(int, lines[0].split()[1:])
    unused = (idle + io_wait + stolen) / os.sysconf("SC_CLK_TCK")
    return time.monotonic() * (len(lines) - 1) - unused


def device_counters(directory: Path) -> dict[str, int]:
    """Returns the requests and bytes of the block device that holds a directory."""
    device = directory.stat().st_dev
    text = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
    fields = [int(field) for field in text.split()]
    return {
        "reads": fields[0],
        "read_bytes": fields[2] * SECTOR_BYTES,
        "writes": fields[4],
        "written_bytes": fields[6] * SECTOR_BYTES,
        "flushes": fields[15],
    }


def device_bytes(directory: Path) -> tuple[int, int]:
    """Returns the bytes read from and written to the block device that holds a directory."""
    counters = device_counters(directory)
    return counters["read_bytes"], counters["written_bytes"]
