"""Clusters of Apache Kafka and of Milena on loopback, with the same listeners and settings.

In a secure cluster, applications are `User:ANONYMOUS` on PLAINTEXT and need ACLs. Nodes and the
test are the super user on ADMIN. A link authenticates with SCRAM over TLS on SECURE.
"""

import base64
import contextlib
import os
import subprocess
import sys
import uuid
from pathlib import Path
from typing import Self

import launcher
from launcher import Settings, until, write_properties

from .protocol import EARLIEST, Batch, Connection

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


def java_command(jars: str, *arguments: str, options: list[str] = QUICK_JVM) -> list[str]:
    """`jars` names the variable that holds the class path."""
    return ["java", *options, "-cp", os.environ[jars], *arguments]


class Cluster(launcher.Cluster):
    """The listeners, settings and probes that both brokers share."""

    def __init__(self, binary: str, directory: Path, size: int, is_secure: bool) -> None:
        super().__init__(binary, directory, size)
        self.is_secure = is_secure
        self.listener_names = ["PLAINTEXT", *(["ADMIN", "SECURE"] * is_secure)]
        self.admin_listener = "ADMIN" if is_secure else "PLAINTEXT"
        admin = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        admin["sasl.jaas.config"] = PLAIN_LOGIN
        self.admin_file = write_properties(directory / "admin", admin if is_secure else {})
        self.certificate = directory / "certificate.pem"
        if is_secure:
            self.create_certificate()

    def create_certificate(self) -> None:
        key, store = self.directory / "key.pem", self.directory / "keystore.p12"
        for command in (
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=broker "
            f"-addext subjectAltName=IP:127.0.0.1 -keyout {key} -out {self.certificate}",
            f"pkcs12 -export -inkey {key} -in {self.certificate} -out {store} -passout pass:secret",
        ):
            subprocess.run(["openssl", *command.split()], check=True, capture_output=True)

    def shared_settings(self, node: int) -> dict[str, object]:
        replicas = len(self.ids)
        internal = "SASL_PLAINTEXT" if self.is_secure else "PLAINTEXT"
        settings: dict[str, object] = {
            "log.dirs": self.data(node),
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

    def connect(self, node: int = 1) -> Connection:
        return Connection(self.ports[node][self.admin_listener], ADMIN if self.is_secure else None)

    def wait_for_broker(self, node: int) -> None:
        def responds() -> bool:
            if self.nodes[node].process.poll() is not None:
                sys.exit(f"failed: a broker has exited; see {self.nodes[node].log}")
            with contextlib.closing(self.connect(node)) as connection:
                return not connection.offsets("absent", [0])

        until(f"broker {node} of {self.directory.name} responds", responds, 180, 0.3)

    def command(self, words: str) -> list[str]:
        address = self.address(self.admin_listener)
        connection = ["--bootstrap", address, "--command-config", self.admin_file]
        return [self.binary, *words.split(), *connection]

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
        for node in self.ids:
            own = self.quorum_settings(node, listeners=self.listener_names)
            own["milena.mirror.config.dir"] = self.directory
            own["http.listeners"] = self.url(node) if has_http else ""
            if self.is_secure:
                own["milena.schema.registry.listeners"] = self.url(node, "REGISTRY")
            self.serve(node, {**self.shared_settings(node), **own, **(settings or {})})
        for node in self.ids:
            self.wait_for_broker(node)
        self.wait_until_healthy()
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
        port = self.ports[CONTROLLER_ID]["ZOOKEEPER"]
        zookeeper = {"clientPortAddress": "127.0.0.1", "clientPort": port, "forceSync": "no"}
        zookeeper |= {"dataDir": self.directory / "zookeeper", "admin.enableServer": "false"}
        file = self.settings_file(CONTROLLER_ID, zookeeper)
        main = "org.apache.zookeeper.server.ZooKeeperServerMain"
        self.launch(CONTROLLER_ID, java_command("CLASS_PATH_2_8", main, file))
        return {
            node: {
                "broker.id": node,
                "listeners": self.listeners(node, *self.listener_names),
                "zookeeper.connect": f"127.0.0.1:{port}",
                "zookeeper.connection.timeout.ms": 60_000,
                "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            }
            for node in self.ids
        }

    def with_controller(self) -> dict[int, dict[str, object]]:
        voters = [1 if len(self.ids) == 1 else CONTROLLER_ID]
        nodes = [*self.ids, *voters]
        settings = {it: self.quorum_settings(it, voters, self.listener_names) for it in nodes}
        cluster_id = base64.urlsafe_b64encode(b"\0" + uuid.uuid4().bytes[1:]).decode().rstrip("=")
        for node, own in settings.items():
            file = self.settings_file(node, self.shared_settings(node) | own)
            tool = ["kafka.tools.StorageTool", "format", "-t", cluster_id, "-c", file]
            command = java_command("CLASS_PATH_4_4", *tool)
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        return settings
