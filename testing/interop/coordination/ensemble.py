"""Servers of ZooKeeper's protocol on loopback: Milena or Apache ZooKeeper."""

import argparse
import contextlib
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

from wire import Session

sys.path.append(str(Path(__file__).resolve().parents[2] / "harness"))
from launcher import Cluster, Node, scratch_directory
from launcher import check as check
from launcher import free_port as free_port
from launcher import until as until

# The user `super` with the password `test`, which the foreign suites expect.
SUPER_DIGEST = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="
JAVA = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dslf4j.internal.verbosity=ERROR"]


def argument_parser(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--binary", help="the milena binary")
    parser.add_argument("--class-path", help="the jars of pom.xml, and the classes of java/")
    parser.add_argument("--server", choices=["milena", "apache"], default="milena")
    parser.add_argument("--nodes", type=int, default=3)
    return parser


def port_of(server: Node) -> int:
    return server.ports["ZOOKEEPER"]


def is_leader(server: Node) -> bool:
    with socket.create_connection(("127.0.0.1", port_of(server)), 2) as connection:
        connection.sendall(b"srvr")
        report = connection.makefile().read()
    return "Mode: leader" in report or "Mode: standalone" in report


def accepts_sessions(server: Node) -> bool:
    Session(10).connect(port_of(server), 5).close()
    return True


class Ensemble(Cluster):
    @property
    def servers(self) -> list[Node]:
        return list(self.nodes.values())

    @property
    def addresses(self) -> str:
        return self.address("ZOOKEEPER")

    def leader(self) -> Node:
        return until("there is a leader", lambda: next(filter(is_leader, self.servers), None))

    def wait_until_serving(self) -> None:
        until("all servers accept sessions", lambda: all(map(accepts_sessions, self.servers)))

    def start_milena(self, container_ms: int) -> None:
        for node in self.ids:
            settings = {
                "milena.zookeeper.listeners": self.endpoint(node, "ZOOKEEPER"),
                "milena.zookeeper.super.digest": SUPER_DIGEST,
                "milena.zookeeper.container.check.interval.ms": container_ms,
            }
            self.serve(node, self.quorum_settings(node) | settings)
        self.insist("cluster features upgrade milena.version=3")

    def start_apache(self, class_path: str, container_ms: int) -> None:
        peers = [f"server.{node}=127.0.0.1:{free_port()}:{free_port()}" for node in self.ids]
        properties = {
            "zookeeper.DigestAuthenticationProvider.superDigest": SUPER_DIGEST,
            "zookeeper.extendedTypesEnabled": "true",
            "znode.container.checkIntervalMs": container_ms,
        }
        for node in self.ids:
            port, data = self.ports[node]["ZOOKEEPER"], self.data(node)
            data.mkdir()
            (data / "myid").write_text(str(node))
            settings = [
                *("tickTime=2000", "initLimit=10", "syncLimit=5", "maxClientCnxns=0"),
                *("admin.enableServer=false", "4lw.commands.whitelist=*"),
                *(f"dataDir={data}", "clientPortAddress=127.0.0.1", f"clientPort={port}"),
                *(peers if len(peers) > 1 else []),
            ]
            (data / "zoo.cfg").write_text("\n".join(settings))
            command = [
                # The heap limit of zkServer.sh.
                *("java", "-Xmx1000m", "-cp", class_path),
                *(f"-D{key}={value}" for key, value in properties.items()),
                *("org.apache.zookeeper.server.quorum.QuorumPeerMain", str(data / "zoo.cfg")),
            ]
            self.launch(node, command)


@contextlib.contextmanager
def running(arguments: argparse.Namespace, container_ms: int = 600_000) -> Iterator[Ensemble]:
    with scratch_directory() as it, Ensemble(arguments.binary, it, arguments.nodes) as ensemble:
        if arguments.server == "milena":
            ensemble.start_milena(container_ms)
        else:
            ensemble.start_apache(arguments.class_path, container_ms)
        ensemble.wait_until_serving()
        yield ensemble
