"""Three secure nodes with every service, MinIO, and a fourth node that mirrors them."""

import base64
import http.client
import json
import os
import secrets
import ssl
import subprocess
from pathlib import Path
from typing import Any

from queue_faults.history import DELIVERY_LIMIT

from launcher import Process, serve_command

from .containers import HUB, Container, create_bridge, share_mounts
from .ledger import require
from .state import STALL_SECONDS, retry

SOURCE_IDS = (1, 2, 3)
MIRROR_ID = 4
KAFKA_PORT, NODES_PORT, HTTP_PORT, REGISTRY_PORT, ZOOKEEPER_PORT = 9092, 9093, 9644, 8081, 2281
STORE = f"{HUB}:9000"
USER = "soak"
LINK = "soak"


class CommandError(Exception):
    """A command of `milena` has failed."""


class Node(Process):
    """A node that remembers whether it is meant to run."""

    def __init__(self, number: int, container: Container, command: list[str], log: Path) -> None:
        self.number, self.container, self.address = number, container, container.address
        self.name = "mirror" if number == MIRROR_ID else f"node {number}"
        super().__init__(container.wrap(command), log)

    def start(self) -> None:
        super().start()
        self.should_run = True

    def kill(self) -> None:
        self.check_alive()
        self.should_run = False
        super().kill()

    def stop(self) -> None:
        self.check_alive()
        self.should_run = False
        self.process.terminate()
        status = self.process.wait(STALL_SECONDS)
        require(status == 0, f"{self.name} exited with status {status} after SIGTERM")

    def check_alive(self) -> None:
        require(self.container.memory.oom_kills() == 0, f"{self.name} ran out of memory")
        status = self.process.poll()
        require(status is None or not self.should_run, f"{self.name} exited with status {status}")


class Cluster:
    """How clients reach the source or the mirror."""

    def __init__(self, binary: str, name: str, first: Node, links: Path) -> None:
        self.binary, self.name, self.nodes = binary, name, [first]
        self.admin_file, self.authority = links / f"{name}.properties", links / f"{name}.pem"
        self.password = secrets.token_hex(16)
        retry(f"read the credentials of the {name}", self.copy_credentials, FileNotFoundError)

    def copy_credentials(self) -> None:
        """Clients and links need them while the first node's disk is away."""
        volume = self.nodes[0].container.volume
        self.authority.write_bytes((volume / "authority.pem").read_bytes())
        text = (volume / "admin.properties").read_text()
        self.admin_file.touch(0o600)
        self.admin_file.write_text(f"{text}\nbootstrap.servers={self.addresses()}\n")

    def origin(self) -> str:
        """Returns the options of a link from this cluster."""
        return f"--from {self.addresses()} --source-config {self.admin_file.name}"

    def verify_link(self, link: str, source: "Cluster") -> None:
        self.insist(f"mirror verify {link} --source-command-config {source.admin_file}")

    def addresses(self, port: int = KAFKA_PORT) -> str:
        return ",".join(f"{node.address}:{port}" for node in self.nodes)

    def run(self, line: str, given: str = "") -> str:
        """Runs a command of `milena` as the administrator. Raises `CommandError`."""
        words = [self.binary, *line.split(), "-b", self.addresses()]
        return run_command([*words, f"--command-config={self.admin_file}"], given)

    def insist(self, line: str, given: str = "") -> str:
        """Repeats a command until it succeeds."""
        return retry(f"run `milena {line}`", lambda: self.run(line, given), CommandError)

    def query(self, line: str) -> Any:
        return json.loads(self.insist(f"{line} --json"))

    def wait_until_healthy(self) -> None:
        self.insist(f"cluster health --brokers {len(self.nodes)} --voters {len(self.nodes)}")

    def add_user(self) -> None:
        """Adds the clients' user. It is no super user, so that its requests pass the ACLs."""
        self.insist(f"user add {USER} --password-file -", self.password)
        self.insist(f"acl add {USER} all --prefixed --topic soak- --group soak- --txn soak-")
        self.insist(f"acl add {USER} all --prefixed --topic roaming- --group roaming-")

    def client_settings(self) -> dict[str, Any]:
        """Returns the settings for librdkafka."""
        return {
            "bootstrap.servers": self.addresses(),
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.authority),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": USER,
            "sasl.password": self.password,
            "socket.timeout.ms": 15000,
            "reconnect.backoff.max.ms": 2000,
            "topic.metadata.refresh.interval.ms": 15000,
            "log_level": 2,
        }

    def request(
        self, node: Node, port: int, method: str, path: str, body: object = None
    ) -> tuple[int, str]:
        """Returns the status and body of an HTTPS response. Raises `OSError` if it is retriable."""
        credentials = base64.b64encode(f"{USER}:{self.password}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}", "Content-Type": "application/json"}
        context = ssl.create_default_context(cafile=self.authority)
        connection = http.client.HTTPSConnection(node.address, port, timeout=10, context=context)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            status, text = response.status, response.read().decode()
        except http.client.HTTPException as error:
            raise ConnectionError(error) from error
        finally:
            connection.close()
        if status in (408, 429) or status >= 500:
            raise ConnectionError(f"{status} {text}")
        return status, text


def run_command(words: list[str], given: str = "") -> str:
    try:
        result = subprocess.run(
            words, input=given, text=True, capture_output=True, timeout=120, check=False
        )
    except subprocess.TimeoutExpired as error:
        raise CommandError(error) from error
    if result.returncode != 0:
        raise CommandError(result.stdout[-2000:] + result.stderr[-2000:])
    return result.stdout


def cleanup_settings(retention_seconds: int) -> list[str]:
    """Returns settings that make every log and cache reach its final size during the warm-up."""
    retention_ms = retention_seconds * 1000
    return [
        f"log.roll.ms={retention_ms // 20}",
        f"log.retention.check.interval.ms={retention_ms // 100}",
        f"log.segment.delete.delay.ms={retention_ms // 100}",
        f"log.cleaner.delete.retention.ms={retention_ms}",
        f"log.cleaner.max.compaction.lag.ms={retention_ms // 4}",
        f"producer.id.expiration.ms={retention_ms * 2}",
        # Each new leader starts this interval again, so it must fit between two faults.
        f"share.coordinator.state.topic.prune.interval.ms={retention_ms // 60}",
        f"metadata.log.max.snapshot.interval.ms={retention_ms // 4}",
        f"metadata.log.segment.ms={retention_ms // 4}",
        f"metadata.max.retention.ms={retention_ms}",
        f"milena.log.scrub.interval.ms={retention_ms // 2}",
        f"remote.log.manager.task.interval.ms={retention_ms // 200}",
        f"milena.tier.upload.interval.ms={retention_ms // 40}",
        f"milena.tier.deleted.topic.retention.ms={retention_ms // 10}",
        f"milena.tier.cache.bytes={8 << 20}",
        f"milena.zookeeper.snapshot.threshold.bytes={64 << 10}",
        "offsets.topic.num.partitions=3",
        "transaction.state.log.num.partitions=3",
        "share.coordinator.state.topic.num.partitions=3",
    ]


class Deployment:
    """The servers. Only the thread that creates this may start them, since they die with it."""

    def __init__(self, binary: str, directory: Path, retention_seconds: int, limit: int) -> None:
        self.binary, self.directory, self.memory_limit_bytes = binary, directory, limit
        self.links = directory / "links"
        self.common_settings = [
            *cleanup_settings(retention_seconds),
            f"milena.mirror.config.dir={self.links}",
            f"group.share.max.delivery.count.limit={DELIVERY_LIMIT}",
            "group.share.record.lock.duration.ms=15000",
        ]
        self.bucket = directory / "minio/soak"
        self.bucket_url = f"s3://{self.bucket.name}/cluster?endpoint=http://{STORE}"
        self.secret = secrets.token_hex(16)
        self.zookeeper_key = directory / "zookeeper-client.key"
        self.zookeeper_certificate = directory / "zookeeper-client.pem"
        self.containers: list[Container] = []
        self.nodes: list[Node] = []

    def start(self) -> None:
        create_bridge()
        share_mounts(self.directory)
        self.links.mkdir()
        self.start_store()
        self.create_zookeeper_identity()
        self.start_source()
        self.source.copy_credentials()
        self.mirror = Cluster(self.binary, "mirror", self.start_node(MIRROR_ID, []), self.links)
        for cluster in (self.source, self.mirror):
            cluster.wait_until_healthy()
            cluster.insist("cluster features upgrade milena.version=5")
            cluster.add_user()
        self.source.insist(f"acl add {USER} describe --cluster")

    def start_store(self) -> None:
        self.bucket.mkdir(parents=True)
        variables = [f"MINIO_ROOT_USER={USER}", f"MINIO_ROOT_PASSWORD={self.secret}"]
        variables += [f"MINIO_{name}=off" for name in ("UPDATE", "BROWSER", "CALLHOME_ENABLE")]
        server = [os.environ["MINIO_SERVER"], "server", "--quiet", f"--address={STORE}"]
        paths = [f"--certs-dir={self.directory / 'minio-certificates'}", str(self.bucket.parent)]
        self.store = Process(["env", *variables, *server, *paths], self.directory / "minio.log")

    def create_zookeeper_identity(self) -> None:
        request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
        files = ["-keyout", str(self.zookeeper_key), "-out", str(self.zookeeper_certificate)]
        run_command([*request.split(), "-subj", f"/CN={USER}", *files])

    def start_source(self) -> None:
        settings = [
            "min.insync.replicas=2",
            f"milena.tier.url={self.bucket_url}",
            f"milena.tier.access.key.id={USER}",
            f"milena.tier.secret.access.key={self.secret}",
            "milena.balance.mode=on",
            "milena.balance.restart.wait.ms=5000",
            f"milena.schema.registry.listeners=https://:{REGISTRY_PORT}",
            f"milena.zookeeper.listeners=SSL://:{ZOOKEEPER_PORT}",
            "listener.name.zookeeper.ssl.client.auth=required",
            f"listener.name.zookeeper.ssl.truststore.location={self.zookeeper_certificate}",
        ]
        first = self.start_node(SOURCE_IDS[0], settings)
        self.source = Cluster(self.binary, "source", first, self.links)
        for number in SOURCE_IDS[1:]:
            self.source.wait_until_healthy()
            words = [self.binary, "cluster", "token", f"--log-dir={first.container.volume}"]
            token = run_command(words).strip()
            self.source.nodes.append(self.start_node(number, settings, token))

    def start_node(self, number: int, settings: list[str], token: str | None = None) -> Node:
        container = Container(number, self.directory / str(number), self.memory_limit_bytes)
        self.containers.append(container)
        host = container.address
        own = [
            f"node.id={number}",
            f"log.dirs={container.volume}",
            f"listeners=SASL_SSL://{host}:{KAFKA_PORT},NODES://{host}:{NODES_PORT}",
            f"http.listeners=https://{host}:{HTTP_PORT}",
        ]
        command = serve_command(self.binary, [*own, *self.common_settings, *settings], token)
        command += [] if token else ["--secure"]
        self.nodes.append(Node(number, container, command, self.directory / f"{number}.log"))
        return self.nodes[-1]

    def create_link(self) -> None:
        source = self.source.origin()
        self.mirror.insist(f"mirror create {LINK} {source} --topics soak-.* --topics _schemas")

    def verify(self) -> None:
        """Requires healthy clusters, equal batches in both, clean stops and an intact bucket."""
        self.source.wait_until_healthy()
        self.mirror.wait_until_healthy()
        self.mirror.verify_link(LINK, self.source)
        for node in reversed(self.nodes):
            node.stop()
        credentials = [f"AWS_ACCESS_KEY_ID={USER}", f"AWS_SECRET_ACCESS_KEY={self.secret}"]
        run_command(["env", *credentials, self.binary, "tier", "verify", self.bucket_url])

    def remove(self) -> None:
        for node in self.nodes:
            Process.kill(node)
        if hasattr(self, "store"):
            self.store.kill()
        for container in self.containers:
            container.remove()
