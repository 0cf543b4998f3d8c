"""Measures the nodes and the bucket, and appends one line of JSON per sample to a file."""

import contextlib
import json
import os
import re
import time
from collections import Counter
from pathlib import Path

from .deployment import HTTP_PORT, Deployment, Node
from .state import Soak
from .verdict import SAMPLES_FILE, Sample

METRICS = {
    "kafka_server_brokertopicmetrics_remotecopyrequests_total": "uploads",
    "kafka_server_brokertopicmetrics_remotefetchrequests_total": "remote reads",
    "kafka_server_brokertopicmetrics_remotedeleterequests_total": "remote deletions",
}
SAMPLES_PER_RETENTION = 40
SAMPLES_PER_LINE = 4
# These have fixed sizes, come and go with the load and a full disk, and would hide a leak.
PREALLOCATED = re.compile(r"reserve(-\w+)?|write-buffer|sync-journal")


def measure_directory(directory: Path, by_topic: Counter[str]) -> dict[str, float]:
    """Returns the allocated space and the number of entries, and adds the files to `by_topic`."""
    blocks = count = 0
    for parent, directories, files in os.walk(directory):
        by_topic[re.sub(r"-\d+$", "", Path(parent).name)] += len(files)
        for name in directories + files:
            with contextlib.suppress(FileNotFoundError):
                if not PREALLOCATED.fullmatch(name):
                    blocks += os.lstat(f"{parent}/{name}").st_blocks
                count += 1
    return {"disk MiB": round(blocks / 2048, 1), "files": count}


def measure_process(node: Node) -> dict[str, float]:
    """Returns nothing for a node that is down."""
    process = Path(f"/proc/{node.process.pid}")
    try:
        return {
            "pid": node.process.pid,
            "threads": len(os.listdir(process / "task")),
            "descriptors": len(os.listdir(process / "fd")),
            "maps": (process / "maps").read_text().count("\n"),
            "anonymous MiB": round(node.anonymous_bytes() / 2**20, 1),
        }
    except (OSError, IndexError):
        return {}


def cpu_seconds() -> float:
    """Returns the CPU time of this process and of its children, running or ended."""
    ticks = 0
    for children in Path("/proc/self/task").glob("*/children"):
        with contextlib.suppress(OSError):
            for pid in children.read_text().split():
                fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
                ticks += int(fields[11]) + int(fields[12])
    return sum(os.times()[:4]) + ticks / os.sysconf("SC_CLK_TCK")


class Sampler:
    def __init__(self, soak: Soak, deployment: Deployment) -> None:
        self.soak, self.deployment = soak, deployment
        self.file = deployment.directory / SAMPLES_FILE
        self.is_under_load = True
        self.cpu_seconds_before = cpu_seconds()
        # The last value of each metric, by process.
        self.scraped: dict[tuple[int, str], int] = {}
        for name in METRICS.values():
            soak.count(name, 0)

    def run(self) -> None:
        taken = 0
        while self.is_under_load:
            for node in self.deployment.source.nodes:
                with contextlib.suppress(OSError):
                    self.scrape(node)
            sample = self.record()
            taken += 1
            if taken % SAMPLES_PER_LINE == 0:
                self.soak.say(summarize(sample))
            time.sleep(self.soak.retention_seconds / SAMPLES_PER_RETENTION)

    def scrape(self, node: Node) -> None:
        pid = node.process.pid
        _, text = self.deployment.source.request(node, HTTP_PORT, "GET", "/metrics")
        for metric, name in METRICS.items():
            if match := re.search(rf"^{metric} (\d+)", text, re.MULTILINE):
                self.soak.count(name, max(int(match[1]) - self.scraped.get((pid, name), 0), 0))
                self.scraped[pid, name] = int(match[1])

    def record(self, outcome: str | None = None) -> Sample:
        usage = {}
        files: dict[str, Counter[str]] = {node.name: Counter() for node in self.deployment.nodes}
        for node in self.deployment.nodes:
            with node.container.disk.lock:
                disk = measure_directory(node.container.volume, files[node.name])
                usage[node.name] = measure_process(node) | disk
        usage["bucket"] = measure_directory(self.deployment.bucket, Counter())
        with self.soak.lock:
            counts = dict(self.soak.counts)
        sample = Sample(
            seconds=round(self.soak.elapsed(), 1),
            retention_seconds=self.soak.retention_seconds,
            is_under_load=self.is_under_load,
            cpu_seconds=round(cpu_seconds() - self.cpu_seconds_before, 1),
            usage=usage,
            counts=counts,
            outcome=outcome,
        )
        # The disks are gone after the run, so only this shows which topic has grown.
        with self.file.open("a") as file:
            file.write(json.dumps(sample | {"files by topic": files}) + "\n")
        return sample


def summarize(sample: Sample) -> str:
    def total(prefix: str) -> int:
        return sum(count for name, count in sample["counts"].items() if name.startswith(prefix))

    def listed(measure: str) -> str:
        values = [usage[measure] for usage in sample["usage"].values() if measure in usage]
        return f"{measure} {'/'.join(f'{value:.0f}' for value in values)}"

    counts = f"{total('records written')} written, {total('records read')} read"
    measures = map(listed, ("anonymous MiB", "threads", "descriptors", "disk MiB"))
    return f"{counts}, {total('faults')} faults; {', '.join(measures)}"
