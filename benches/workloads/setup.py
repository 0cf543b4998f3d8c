"""The running clusters, and the programs that load them."""

import json
import os
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .table import Table

READY_TIMEOUT_SECONDS = 90
COMMAND_TIMEOUT_SECONDS = 300


@dataclass
class Cluster:
    name: str
    address: str
    pids: list[int]

    @staticmethod
    def parse(text: str) -> Cluster:
        name, address, *pids = text.split(",")
        return Cluster(name, address, [int(pid) for pid in pids])

    @property
    def has_jit(self) -> bool:
        return self.name == "kafka"


@dataclass
class Setup:
    milena: str
    jars: str
    data: Path
    clusters: list[Cluster]
    has_floor: bool
    table: Table
    programs: list[subprocess.Popen[str]] = field(default_factory=list)

    def start(self, *command: object) -> subprocess.Popen[str]:
        """Starts a program that ends with the row at the latest."""
        program = subprocess.Popen(
            [str(word) for word in command],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.programs.append(program)
        return program

    def stop_programs(self) -> None:
        while self.programs:
            program = self.programs.pop()
            program.kill()
            program.wait()

    def run(self, *command: object) -> str:
        """Returns the output of a program."""
        program = self.start(*command)
        output, _ = program.communicate(timeout=COMMAND_TIMEOUT_SECONDS)
        if program.returncode != 0:
            raise subprocess.CalledProcessError(program.returncode, program.args)
        return output

    def call(self, cluster: Cluster, command: str) -> Any:
        """Runs a command of `milena` whose arguments have no spaces, and returns its JSON."""
        return json.loads(
            self.run(self.milena, *command.split(), "--json", "--bootstrap", cluster.address)
        )

    def partitions(self, cluster: Cluster, topic: str) -> list[dict[str, Any]]:
        return list(self.call(cluster, f"topic describe {topic}")[0]["partitions"])

    def create_topic(self, cluster: Cluster, topic: str, partitions: int) -> None:
        """Creates a topic with a replica on each node unless it exists, and waits for leaders."""
        self.call(
            cluster,
            f"topic create {topic} --if-not-exists --partitions {partitions} "
            f"--replicas {len(cluster.pids)} --config file.delete.delay.ms=0",
        )
        self.await_logs(cluster, topic)

    def await_logs(self, cluster: Cluster, topic: str) -> None:
        """Waits for the leaders' logs, which are created in the background."""
        deadline = time.monotonic() + READY_TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            try:
                if all(one["end_offset"] is not None for one in self.partitions(cluster, topic)):
                    return
            except subprocess.CalledProcessError:
                progress(f"waiting for {topic} on {cluster.name}")
            time.sleep(0.5)
        raise TimeoutError(f"{topic} is not ready on {cluster.name}")

    def delete_topic(self, cluster: Cluster, topic: str) -> None:
        self.call(cluster, f"topic delete {topic} --yes")


def setting(name: str, default: int) -> int:
    return int(os.environ.get(name) or default)


def progress(text: str) -> None:
    print(f"{time.strftime('%T')} {text}", file=sys.stderr, flush=True)
