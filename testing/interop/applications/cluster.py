"""The cluster of `nemesis up`, as its administrator sees it."""

import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from launcher import until


def parse_properties(text: str) -> dict[str, str]:
    joined = text.replace("\\\n", "")
    lines = (line for line in joined.splitlines() if "=" in line and not line.startswith("#"))
    return dict(line.split("=", 1) for line in lines)


def client_settings(more: dict[str, Any]) -> dict[str, Any]:
    """Returns settings for librdkafka, which then does not log the expected lost connections."""
    access = parse_properties(Path(os.environ["KCAT_CONFIG"]).read_text())
    return {**access, "log_level": 0, "reconnect.backoff.max.ms": 500, **more}


def attempt(words: str) -> subprocess.CompletedProcess[str]:
    command = ["milena", *shlex.split(words)]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def milena(words: str) -> str:
    result = attempt(words)
    if result.returncode != 0:
        sys.exit(f"failed: milena {words}\n{result.stdout}{result.stderr}")
    return result.stdout


class Node:
    """A node that runs under the script `supervise`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.settings = parse_properties((directory / "server.properties").read_text())
        self.id = int(self.settings["node.id"])
        self.http_address = self.settings["http.listeners"].split("//")[1]

    def pid(self) -> int:
        return int(until(f"node {self.id} runs", (self.directory / "pid").read_text))

    def kill(self) -> None:
        pid = self.pid()
        (self.directory / "down").touch()
        os.kill(pid, signal.SIGKILL)
        until(f"node {self.id} has exited", lambda: not (self.directory / "pid").exists())

    def start(self) -> None:
        (self.directory / "down").unlink(missing_ok=True)


def find_nodes() -> tuple[list[Node], list[Node]]:
    """Returns the nodes of the cluster, and those of the second one for mirroring."""
    files = sorted(Path(os.environ["NEMESIS_DIRECTORY"]).glob("node-*/server.properties"))
    nodes = [Node(file.parent) for file in files]
    address = os.environ.get("NEMESIS_MIRROR")
    second = [it for it in nodes if address and address in it.settings["listeners"]]
    return [it for it in nodes if it not in second], second


NODES, SECOND_CLUSTER = find_nodes()
BROKERS = [it for it in NODES if "broker" in it.settings["process.roles"]]
CONTROLLERS = [it for it in NODES if "controller" in it.settings["process.roles"]]


def recover(nodes: Iterable[Node]) -> None:
    for node in nodes:
        node.start()
    until("the cluster is healthy", lambda: attempt("cluster health").returncode == 0, pause=1)
