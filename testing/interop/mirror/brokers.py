"""Clusters of Apache Kafka and of Milena on loopback, with the same listeners and settings.

In a secure cluster, applications are `User:ANONYMOUS` on PLAINTEXT and need ACLs. Nodes and the
test are the super user on ADMIN. A link authenticates with SCRAM over TLS on SECURE.
"""

import base64
import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Self

from launcher import Process, free_port, until

from .protocol import EARLIEST, Batch, Connection

Settings = Mapping[str, object]

ADMIN = ("admin", "admin-secret")
PLAIN_LOGIN = (
    "org.apache.kafka.common.security.plain.PlainLoginModule required "
    f'username="{ADMIN[0]}" password="{ADMIN[1]}" user_{ADMIN[0]}="{ADMIN[1]}";'
)
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule required"
QUICK_JVM = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx400m"]
CONTROLLER_ID = 100
# The one topic whose log has no batch before its end.
ENDS_IN_GAP = "gap-at-the-end"


def write_properties(file: Path, settings: Settings) -> str:
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return str(file)


def java_command(jars: str, *arguments: str, options: list[str] = QUICK_JVM) -> list[str]:
    """`jars` names the variable that holds the class path."""
    return ["java", *options, "-cp", os.environ[jars], *arguments]


class Cluster:
    """Brokers with the ids 1 to `size`. Leaving the context kills them."""

    def __init__(self, binary: str, directory: Path, size: int, is_secure: bool) -> None:
        directory.mkdir()
        self.binary, self.directory, self.is_secure = binary, directory, is_secure
        self.ids = range(1, size + 1)
        names = ["PLAINTEXT", "CONTROLLER", *(["ADMIN", "SECURE"] * is_secure)]
        self.ports = {name: {node: free_port() for node in self.ids} for name in names}
        self.admin_listener = "ADMIN" if is_secure else "PLAINTEXT"
        self.nodes: dict[int, Process] = {}
        admin = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        admin["sasl.jaas.config"] = PLAIN_LOGIN
        self.admin_file = write_properties(directory / "admin", admin if is_secure else {})
        self.certificate = directory / "certificate.pem"
        if is_secure:
            self.create_certificate()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def kill(self) -> None:
        for node in self.nodes.values():
            node.kill()

    def create_certificate(self) -> None:
        key, store = self.directory / "key.pem", self.directory / "keystore.p12"
        for command in (
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=broker "
            f"-addext subjectAltName=IP:127.0.0.1 -keyout {key} -out {self.certificate}",
            f"pkcs12 -export -inkey {key} -in {self.certificate} -out {store} -passout pass:secret",
        ):
            subprocess.run(["openssl", *command.split()], check=True, capture_output=True)

    def address(self, listener: str = "PLAINTEXT") -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.ports[listener].values())

    def listeners(self, node: int, has_controller: bool) -> str:
        names = (name for name in self.ports if has_controller or name != "CONTROLLER")
        return ",".join(f"{name}://127.0.0.1:{self.ports[name][node]}" for name in names)

    def shared_settings(self, node: int) -> dict[str, object]:
        replicas = len(self.ids)
        internal = "SASL_PLAINTEXT" if self.is_secure else "PLAINTEXT"
        settings: dict[str, object] = {
            "log.dirs": self.directory / str(node),
            "inter.broker.listener.name": self.admin_listener,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT,"
            f"ADMIN:SASL_PLAINTEXT,SECURE:SASL_SSL,CONTROLLER:{internal}",
            "auto.create.topics.enable": "false",
            "default.replication.factor": replicas,
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 3,
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.num.partitions": 3,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": 1,
            "share.coordinator.state.topic.num.partitions": 1,
            "share.coordinator.state.topic.replication.factor": replicas,
            "share.coordinator.state.topic.min.isr": 1,
        }
        if self.is_secure:
            settings |= {
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": f"User:{ADMIN[0]}",
                "sasl.enabled.mechanisms": "PLAIN",
                "sasl.mechanism.inter.broker.protocol": "PLAIN",
                "sasl.mechanism.controller.protocol": "PLAIN",
                "listener.name.admin.plain.sasl.jaas.config": PLAIN_LOGIN,
                "listener.name.controller.plain.sasl.jaas.config": PLAIN_LOGIN,
                "listener.name.secure.sasl.enabled.mechanisms": "SCRAM-SHA-512",
                "listener.name.secure.scram-sha-512.sasl.jaas.config": f"{SCRAM_MODULE};",
                "listener.name.secure.ssl.keystore.type": "PKCS12",
                "listener.name.secure.ssl.keystore.location": self.directory / "keystore.p12",
                "listener.name.secure.ssl.keystore.password": "secret",
            }
        return settings

    def settings_file(self, node: int, settings: Settings) -> str:
        return write_properties(self.directory / f"{node}.properties", settings)

    def launch(self, node: int, command: list[str]) -> None:
        self.nodes[node] = Process(command, self.directory / f"{node}.log")

    def connect(self, node: int = 1) -> Connection:
        return Connection(self.ports[self.admin_listener][node], ADMIN if self.is_secure else None)

    def wait_for_broker(self, node: int) -> None:
        def responds() -> bool:
            if self.nodes[node].process.poll() is not None:
                sys.exit(f"failed: a broker has exited; see {self.nodes[node].log}")
            with contextlib.closing(self.connect(node)) as connection:
                return not connection.offsets("absent", [0])

        until(f"broker {node} of {self.directory.name} responds", responds, 180, 0.3)

    def command(self, words: str) -> list[str]:
        """Returns a command of `milena` for this cluster. Its arguments have no spaces."""
        address = self.address(self.admin_listener)
        connection = ["--bootstrap", address, "--command-config", self.admin_file]
        return [self.binary, *words.split(), *connection]

    def attempt(self, words: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self.command(words), input=text, capture_output=True, text=True, check=False
        )

    def run(self, words: str, text: str = "") -> str:
        """Runs a command of `milena` that must succeed, and returns its output."""
        result = self.attempt(words, text)
        if result.returncode != 0:
            sys.exit(f"failed: milena {words}\n{result.stdout}{result.stderr}")
        return result.stdout

    def query(self, words: str) -> Any:
        return json.loads(self.run(f"{words} --json"))

    def read_log(self, topic: str, partition: int = 0) -> tuple[int, int, list[Batch]]:
        """Returns a partition's first offset, its end, and its batches that have records."""

        def read_from(node: int) -> tuple[int, int, list[Batch]] | None:
            with (
                contextlib.suppress(OSError, KeyError),
                contextlib.closing(self.connect(node)) as it,
            ):
                start = offset = it.offsets(topic, [partition], EARLIEST)[partition]
                end = it.offsets(topic, [partition])[partition]
                batches: list[Batch] = []
                while offset < end:
                    fetched = it.fetch(topic, partition, offset)
                    if not fetched and topic == ENDS_IN_GAP:
                        break
                    if not fetched:
                        # A read from Kafka's remote tier has timed out.
                        return None
                    batches += fetched
                    offset = fetched[-1].end_offset
                return start, end, [batch for batch in batches if batch.record_count]
            return None

        return until(
            f"{topic}-{partition} can be read on {self.directory.name}",
            lambda: next(filter(None, map(read_from, self.ids)), None),
        )


class Milena(Cluster):
    """Nodes that all vote. Links find their client properties in the cluster's directory."""

    def start(self, settings: Settings | None = None, has_http: bool = False) -> Self:
        self.urls = {node: f"http://127.0.0.1:{free_port()}" for node in self.ids if has_http}
        voters = (f"{node}@127.0.0.1:{port}" for node, port in self.ports["CONTROLLER"].items())
        common = {
            "process.roles": "broker,controller",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(voters),
            "milena.mirror.config.dir": self.directory,
        }
        for node in self.ids:
            own = {"node.id": node, "listeners": self.listeners(node, has_controller=True)}
            own["http.listeners"] = self.urls.get(node, "")
            if self.is_secure:
                own["milena.schema.registry.listeners"] = f"http://127.0.0.1:{free_port()}"
            file = self.settings_file(
                node, {**self.shared_settings(node), **common, **own, **(settings or {})}
            )
            self.launch(node, [self.binary, "serve", "--config", file])
        for node in self.ids:
            self.wait_for_broker(node)
        health = f"cluster health --brokers {len(self.ids)}"
        until("Milena is healthy", lambda: self.attempt(health).returncode == 0)
        return self


class Kafka(Cluster):
    """Brokers beside a controller or ZooKeeper. A single broker of 4.4 is its own controller."""

    def start(self, version: str, settings: Settings, jvm: list[str] = QUICK_JVM) -> Self:
        nodes = self.with_zookeeper() if version == "2.8" else self.with_controller()
        jars = "CLASS_PATH_2_8" if version == "2.8" else "CLASS_PATH_4_4"
        files = {
            node: self.settings_file(node, {**self.shared_settings(node), **own, **settings})
            for node, own in nodes.items()
        }
        for node, file in files.items():
            self.launch(node, java_command(jars, "kafka.Kafka", file, options=jvm))
        for node in self.ids:
            self.wait_for_broker(node)
        return self

    def with_zookeeper(self) -> dict[int, dict[str, object]]:
        port = self.ports["CONTROLLER"][1]
        zookeeper = {"clientPortAddress": "127.0.0.1", "clientPort": port, "forceSync": "no"}
        zookeeper |= {"dataDir": self.directory / "zookeeper", "admin.enableServer": "false"}
        file = self.settings_file(CONTROLLER_ID, zookeeper)
        main = "org.apache.zookeeper.server.ZooKeeperServerMain"
        self.launch(CONTROLLER_ID, java_command("CLASS_PATH_2_8", main, file))
        return {
            node: {
                "broker.id": node,
                "listeners": self.listeners(node, has_controller=False),
                "zookeeper.connect": f"127.0.0.1:{port}",
                "zookeeper.connection.timeout.ms": 60_000,
                "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            }
            for node in self.ids
        }

    def with_controller(self) -> dict[int, dict[str, object]]:
        address = f"127.0.0.1:{self.ports['CONTROLLER'][1]}"
        is_combined = len(self.ids) == 1
        roles = "broker,controller" if is_combined else "broker"
        nodes = {node: (roles, self.listeners(node, is_combined)) for node in self.ids}
        if not is_combined:
            nodes[CONTROLLER_ID] = ("controller", f"CONTROLLER://{address}")
        settings: dict[int, dict[str, object]] = {
            node: {
                "node.id": node,
                "process.roles": roles,
                "listeners": listeners,
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": f"{1 if is_combined else CONTROLLER_ID}@{address}",
            }
            for node, (roles, listeners) in nodes.items()
        }
        cluster_id = base64.urlsafe_b64encode(b"\0" + uuid.uuid4().bytes[1:]).decode().rstrip("=")
        for node, own in settings.items():
            file = self.settings_file(node, self.shared_settings(node) | own)
            tool = ["kafka.tools.StorageTool", "format", "-t", cluster_id, "-c", file]
            command = java_command("CLASS_PATH_4_4", *tool)
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        return settings


@contextlib.contextmanager
def scratch_directory(prefix: str = "mirror-") -> Iterator[Path]:
    """Yields a directory that is kept, with the servers' logs, only after a failure."""
    directory = Path(tempfile.mkdtemp(prefix=prefix))
    try:
        yield directory
    except BaseException:
        print(f"logs and data are in {directory}", file=sys.stderr)
        raise
    shutil.rmtree(directory)
