"""Nodes with a schema registry on loopback: Milena's listener, or Karapace beside them."""

import argparse
import contextlib
import os
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

from mirror.protocol import Connection

import launcher
from launcher import Node, Process, scratch_directory, until

from .api import Api

TOPIC = "_schemas"
LISTENERS = "milena.schema.registry.listeners"


def argument_parser(description: str | None, has_server: bool = True) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("binary", help="the milena binary")
    if has_server:
        purpose = "karapace tests the test, and needs no registry in the binary"
        parser.add_argument(
            "--server", choices=["milena", "karapace"], default="milena", help=purpose
        )
    return parser


def has_karapace() -> bool:
    return bool(os.environ.get("KARAPACE_PYTHON"))


def karapace_python() -> str:
    return os.environ.get("KARAPACE_PYTHON") or sys.exit(
        "failed: set KARAPACE_PYTHON to a Python that has Karapace; see docs/internals/testing.md"
    )


def end_offset(node: Node) -> int | None:
    """Returns the high watermark of `_schemas`, if this node responds as its leader."""
    try:
        with contextlib.closing(Connection(node.ports["PLAINTEXT"])) as connection:
            return connection.offsets(TOPIC, [0]).get(0)
    except OSError:
        return None


class Karapace(Process):
    """Karapace with its defaults, except for what would only slow it down or lose writes."""

    def __init__(self, bootstrap: str, replicas: int, port: int, log: Path) -> None:
        self.url = f"http://127.0.0.1:{port}"
        settings = {
            "BOOTSTRAP_URI": bootstrap,
            "HOST": "127.0.0.1",
            "PORT": port,
            "ADVERTISED_HOSTNAME": "127.0.0.1",
            "KARAPACE_REGISTRY": "true",
            "REPLICATION_FACTOR": replicas,
            "PRODUCER_ACKS": "all",
            "LOG_LEVEL": "WARNING",
            "WAITING_TIME_BEFORE_ACTING_AS_MASTER_MS": 500,
        }
        variables = [f"KARAPACE_{key}={value}" for key, value in settings.items()]
        super().__init__(["env", *variables, karapace_python(), "-m", "karapace"], log)

    def wait_until_leading(self) -> None:
        api = Api(self.url)
        until(
            "Karapace accepts writes",
            lambda: api.request("GET", "/master_available").body.get("master_available"),
        )


class Cluster(launcher.Cluster):
    """Nodes that all vote. `server` is "milena", "karapace", or None for no registry."""

    def __init__(self, binary: str, directory: Path, size: int, server: str | None) -> None:
        super().__init__(binary, directory, size)
        self.server = server
        self.karapace: Karapace | None = None

    @property
    def urls(self) -> list[str]:
        """The registry's address for each node."""
        is_ours = self.server != "karapace"
        return [self.url(it, "REGISTRY") if is_ours else self.url(1, "KARAPACE") for it in self.ids]

    @property
    def processes(self) -> list[Process]:
        return [*self.nodes.values(), *filter(None, [self.karapace])]

    def start_empty(self) -> None:
        """Starts the servers on their ports, without the data of an earlier start."""
        self.kill()
        for node in self.ids:
            shutil.rmtree(self.data(node), ignore_errors=True)
            self.start_node(node, has_listener=self.server == "milena")
        self.wait_until_healthy()
        if self.server == "karapace":
            self.start_karapace().wait_until_leading()
        if self.server:
            self.wait_until_serving()

    def start_node(self, node: int, has_listener: bool) -> None:
        settings = self.quorum_settings(node)
        settings |= {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 3}
        if has_listener:
            settings[LISTENERS] = self.url(node, "REGISTRY")
        self.serve(node, settings)

    def restart_with_listener(self, node: int) -> None:
        self.nodes[node].stop()
        self.start_node(node, has_listener=True)

    def start_karapace(self) -> Karapace:
        port, log = self.ports[1]["KARAPACE"], self.directory / "karapace.log"
        self.karapace = Karapace(self.address(), len(self.ids), port, log)
        return self.karapace

    def kill(self) -> None:
        for process in self.processes:
            process.kill()

    def wait_until_serving(self) -> None:
        apis = [Api(url) for url in self.urls]
        until(
            "every node's registry responds",
            lambda: all(api.request("GET", "/subjects").status == 200 for api in apis),
            pause=0.02,
        )


@contextlib.contextmanager
def running(binary: str, size: int, server: str | None) -> Iterator[Cluster]:
    with scratch_directory() as directory, Cluster(binary, directory, size, server) as cluster:
        cluster.start_empty()
        yield cluster
