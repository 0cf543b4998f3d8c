"""A cluster of five Milena nodes on loopback, each of which can run another binary."""

import contextlib
import functools
import pathlib
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from signal import SIGKILL, SIGTERM, Signals

from confluent_kafka import Consumer, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "harness"))
from launcher import free_port, launch, serve_command

NODE_IDS = range(1, 6)
VOTER_IDS = range(1, 4)
TIMEOUT_SECONDS = 120
# The hashes of about half are negative, so that 0.1.0 keeps them in other partitions.
GROUPS = [f"app-{number * 7919}-{number}" for number in range(40)]


def until(what: str, holds: Callable[[], bool]) -> None:
    """Polls until a condition holds. A client error counts as not yet."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            if holds():
                return
        except KafkaException:
            pass
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {what}")
        time.sleep(0.5)


class Cluster:
    """Five brokers, of which three are voters. Node N keeps its data in `directory`/N."""

    def __init__(
        self, directory: pathlib.Path, settings: Sequence[str] = (), first_port: int | None = None
    ) -> None:
        self.directory = directory
        self.settings = settings
        count = len(NODE_IDS) + len(VOTER_IDS)
        ports = [first_port + index if first_port else free_port() for index in range(count)]
        self.ports = dict(zip(NODE_IDS, ports, strict=False))
        self.controller_ports = dict(zip(VOTER_IDS, ports[len(NODE_IDS) :], strict=True))
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in self.ports.values())
        self.http_ports: dict[int, int] = {}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, node: int, program: str) -> None:
        voters = ",".join(f"{n}@127.0.0.1:{port}" for n, port in self.controller_ports.items())
        listeners = f"PLAINTEXT://127.0.0.1:{self.ports[node]}"
        if node in VOTER_IDS:
            listeners += f",CONTROLLER://127.0.0.1:{self.controller_ports[node]}"
        http = f"http://127.0.0.1:{self.http_ports[node]}" if self.http_ports else ""
        settings = [
            f"node.id={node}",
            f"process.roles={'broker,controller' if node in VOTER_IDS else 'broker'}",
            f"log.dirs={self.directory / str(node)}",
            f"listeners={listeners}",
            f"http.listeners={http}",
            "controller.listener.names=CONTROLLER",
            f"controller.quorum.voters={voters}",
            "group.initial.rebalance.delay.ms=0",
            "min.insync.replicas=2",
        ]
        self.serve(node, program, settings)

    def enable_http(self) -> None:
        """Gives each node an HTTP listener from its next start on."""
        self.http_ports = {node: free_port() for node in NODE_IDS}

    def serve(self, node: int, program: str, settings: Sequence[str]) -> None:
        command = serve_command(program, [*settings, *self.settings])
        self.processes[node] = launch(command, self.directory / f"{node}.log")

    def start_all(self, program: str) -> None:
        for node in NODE_IDS:
            self.start(node, program)
        self.wait_until_in_sync()

    def restore(self, program: str, bucket: str) -> None:
        """Replaces all nodes with a single one that is restored from a bucket."""
        self.kill_all()
        directory = self.directory / "restored"
        words = [program, "restore", bucket, f"--log-dir={directory}", "--fence-old-cluster"]
        subprocess.run(words, check=True, timeout=TIMEOUT_SECONDS)
        self.bootstrap = f"127.0.0.1:{self.ports[1]}"
        listeners = [f"listeners=PLAINTEXT://{self.bootstrap}", "http.listeners="]
        self.serve(1, program, [f"log.dirs={directory}", *listeners])

    def restart(self, node: int, program: str, stop: Signals) -> None:
        self.processes[node].send_signal(stop)
        self.processes[node].wait(TIMEOUT_SECONDS)
        self.start(node, program)

    def roll(self, program: str) -> None:
        """Restarts one node after the other with another binary."""
        for node in NODE_IDS:
            self.restart(node, program, SIGTERM)
            self.wait_until_in_sync()

    def crash(self, node: int, program: str) -> None:
        """Kills a node and restarts it."""
        self.restart(node, program, SIGKILL)
        self.wait_until_in_sync()

    def nodes_with(self, file: str) -> list[int]:
        """The nodes whose data directory has a file."""
        return [node for node in NODE_IDS if (self.directory / str(node) / file).exists()]

    def partitions_on(self, node: int, topic: str) -> list[int]:
        logs = (self.directory / str(node)).glob(f"{topic}-*/")
        return sorted(int(log.name.removeprefix(f"{topic}-")) for log in logs)

    def kill_all(self) -> None:
        for process in self.processes.values():
            process.kill()
        for process in self.processes.values():
            process.wait()

    def wait_until_in_sync(self) -> None:
        until("all brokers are live and in sync", self.is_in_sync)

    def is_in_sync(self) -> bool:
        for node, process in self.processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"node {node} has exited; see {self.directory}/{node}.log")
        # Every node is queried, because any one may still have the metadata from before a restart.
        for port in self.ports.values():
            client = AdminClient({"bootstrap.servers": f"127.0.0.1:{port}", "log_level": 0})
            metadata = client.list_topics(timeout=2)
            partitions = [
                p for topic in metadata.topics.values() for p in topic.partitions.values()
            ]
            if len(metadata.brokers) < len(NODE_IDS):
                return False
            if any(p.leader < 0 or len(p.isrs) < len(p.replicas) for p in partitions):
                return False
        return True

    def run(self, program: str, line: str, given: str = "") -> str:
        """Runs a command of `milena` against the cluster and returns its output."""
        words = [program, *line.split(), "-b", self.bootstrap]
        return subprocess.check_output(words, input=given, text=True, timeout=TIMEOUT_SECONDS)

    def wait_until_healthy(self, program: str) -> None:
        words = [program, "cluster", "health", "-b", self.bootstrap]
        check = functools.partial(subprocess.run, words, timeout=TIMEOUT_SECONDS)
        try:
            until("the cluster is healthy", lambda: check(capture_output=True).returncode == 0)
        except TimeoutError:
            # Prints the findings.
            check()
            raise

    def consumer(self, group: str) -> contextlib.closing[Consumer]:
        """A consumer that does not join. The admin client crashes when a coordinator moves."""
        settings = {"bootstrap.servers": self.bootstrap, "group.id": group, "log_level": 0}
        return contextlib.closing(Consumer({**settings, "enable.auto.commit": False}))

    def commit(self, group: str, topic: str, *offsets: int) -> None:
        """Commits these offsets in turn for partition 0, for a group without members."""
        with self.consumer(group) as consumer:
            for offset in offsets:
                position = TopicPartition(topic, 0, offset)
                until(f"{group} has committed", functools.partial(commit, consumer, position))

    def committed(self, group: str, topic: str, partitions: int) -> dict[int, int]:
        """The committed offsets of a group, by partition."""
        wanted = [TopicPartition(topic, index) for index in range(partitions)]
        found: list[TopicPartition] = []
        with self.consumer(group) as consumer:

            def is_fetched() -> bool:
                found[:] = consumer.committed(wanted, 10)
                return not any(it.error for it in found)

            until(f"the offsets of {group} are available", is_fetched)
        return {it.partition: it.offset for it in found if it.offset >= 0}


def commit(consumer: Consumer, position: TopicPartition) -> bool:
    results = consumer.commit(offsets=[position], asynchronous=False)
    return not any(it.error for it in results or [])
