#!/usr/bin/env python3
"""Has each release fill one node and a cluster, ends them, and packs their directories.

    record_releases.py 0.1.0=BINARY 0.2.0=BINARY… [--only PATTERN]

It writes the archives of `CASES` for the given releases to `testing/nodes/fixtures/releases`.
`testing/nodes/durability/released_nodes.rs` opens them and expects what is written here.
Needs confluent-kafka, tar, user namespaces, and a temporary directory on ext4 or XFS.
"""

import argparse
import contextlib
import dataclasses
import fnmatch
import functools
import json
import os
import pathlib
import subprocess
import sys
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

TESTING = pathlib.Path(__file__).resolve().parents[1]
sys.path.append(str(TESTING / "harness"))
from archives import pack_whole  # noqa: E402
from launcher import Cluster, scratch_directory, until  # noqa: E402


@dataclasses.dataclass(frozen=True)
class Case:
    release: str
    shape: str
    end: str
    level: int
    # The release that has formed and filled the cluster before a full stop.
    founder: str | None = None

    @property
    def name(self) -> str:
        history = f"{self.founder}-then-" if self.founder else ""
        return f"{history}{self.release}-{self.shape}-{self.end}-{self.level}"

    @property
    def has_users(self) -> bool:
        """Share groups came with the same release."""
        return (self.founder or self.release) != "0.1.0"

    @property
    def is_secure(self) -> bool:
        return self.shape == "cluster" and self.has_users

    @property
    def has_bucket(self) -> bool:
        return self.level >= 3


HIGHEST_LEVELS = {"0.1.0": 0, "0.2.0": 0} | {f"0.{level}.0": level for level in [3, 4, 5, 6, 7]}
CASES = [
    *(
        Case(release, shape, end, level)
        for release, level in HIGHEST_LEVELS.items()
        for shape in ["node", "cluster"]
        for end in ["killed", "stopped"]
    ),
    # Its nodes share one identity.
    Case("0.3.0", "cluster", "stopped", 1, founder="0.2.0"),
    Case("0.3.0", "cluster", "killed", 2),
    # Its groups are still in the partitions of 0.1.0.
    Case("0.5.0", "node", "stopped", 0, founder="0.1.0"),
    Case("0.6.0", "node", "killed", 0),
]

CONTROLLERS, BROKERS = [1, 2, 3], [4, 5, 6]
# 0.1.0 keeps the first three in other partitions than Apache Kafka.
GROUPS = ["billing", "orders", "my-group", "payments"]
PASSWORD = "secret-of-app"
TIMEOUT_SECONDS = 120
SETTINGS = {
    "offsets.topic.num.partitions": 5,
    "transaction.state.log.num.partitions": 5,
    "metadata.log.max.record.bytes.between.snapshots": 4000,
    "log.retention.check.interval.ms": 200,
    "log.segment.delete.delay.ms": 0,
}
USER_SETTINGS = {
    "share.coordinator.state.topic.num.partitions": 1,
    # The archives keep ageing. The CA is valid for as long.
    "milena.certificate.lifetime.ms": 20 * 365 * 24 * 3600 * 1000,
}
OPEN_SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
TIERED = "-c remote.storage.enable=true -c local.retention.ms=1 -c segment.ms=1"
# The first names the inode of its directory, so that an unpacked node would count as a copy.
# The second has paths, and is written at each start.
LEFT_OUT = ["bucket-writer", "local.properties", "reserve", "reserve-*", "*.sock"]
# The files of a node name its machine: by host name, addresses and boot id.
ANONYMOUS_MACHINE = """
    hostname localhost && ip link set lo up && boot_id=$(mktemp) &&
    echo 00000000-0000-4000-8000-000000000000 > "$boot_id" &&
    mount --bind "$boot_id" /proc/sys/kernel/random/boot_id && rm "$boot_id" && exec "$@"
"""


class RecordedCluster(Cluster):
    # The nodes keep these addresses, at which no test listens.
    host = "127.0.0.2"

    def __init__(self, case: Case, binary: str, directory: pathlib.Path) -> None:
        super().__init__(binary, directory)
        self.case = case
        self.is_alone = case.shape == "node"
        self.controllers = [] if self.is_alone else CONTROLLERS
        self.ids = range(1, 2) if self.is_alone else range(BROKERS[0], BROKERS[-1] + 1)

    def address(self, listener: str = "") -> str:
        return super().address(listener or ("SASL_SSL" if self.case.is_secure else "PLAINTEXT"))

    def command(self, words: str) -> list[str]:
        if not self.case.is_secure:
            return super().command(words)
        credentials = self.data(self.ids[0]) / "local.properties"
        return [self.binary, *words.split(), "--command-config", str(credentials)]

    def settings(self, node: int) -> dict[str, object]:
        case = self.case
        settings: dict[str, object] = {**SETTINGS, **(USER_SETTINGS if case.has_users else {})}
        if case.has_bucket:
            settings["milena.tier.url"] = f"file://{self.directory}/bucket"
            settings["milena.tier.upload.interval.ms"] = 200
        if case.level == 0 and case.release >= "0.4.0" and not case.founder:
            settings["milena.initial.version"] = 0
        if case.is_secure:
            settings["process.roles"] = "broker" if node in self.ids else "controller"
            settings["listeners"] = self.listeners(node, "SASL_SSL", "NODES")
        elif not self.is_alone:
            settings |= self.quorum_settings(node, CONTROLLERS)
        elif case.has_users:
            settings |= OPEN_SETTINGS
        return settings

    def start(self) -> None:
        for node in [*self.controllers, *self.ids]:
            wrapper = ["env", f"XDG_STATE_HOME={self.directory}/state"]
            if self.case.is_secure and not self.data(node).exists():
                is_first = node == CONTROLLERS[0]
                wrapper += ["MILENA_SECURE=true" if is_first else f"MILENA_JOIN={self.token()}"]
            self.serve(node, self.settings(node), wrapper=wrapper)
        voters = len(self.controllers) or 1
        self.insist(f"cluster health --brokers {len(self.ids)} --voters {voters}")

    def token(self) -> str:
        # The first node may reject a token that was created before it has started.
        until("it starts", lambda: "  started  " in self.nodes[CONTROLLERS[0]].log.read_text())
        words = [self.binary, "cluster", "token", "--log-dir", str(self.data(CONTROLLERS[0]))]
        attempt = functools.partial(subprocess.run, words, capture_output=True, text=True)
        return until("a join token", lambda: attempt().stdout).strip()

    def stop(self) -> None:
        """The brokers stop first, so that a controller sees each of them leave."""
        for node in [*self.ids, *self.controllers]:
            self.nodes[node].stop()
            assert self.nodes[node].process.returncode == 0, f"node {node} has failed to stop"

    def client_settings(self, more: dict[str, Any]) -> dict[str, Any]:
        security = {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "app",
            "sasl.password": PASSWORD,
            "ssl.ca.location": str(self.data(self.ids[0]) / "authority.pem"),
        }
        settings = {"bootstrap.servers": self.address(), "log_level": 0, **more}
        return settings | (security if self.case.is_secure else {})

    def has_replica_file(self, pattern: str) -> bool:
        return any(any(self.data(node).glob(pattern)) for node in self.ids)


def lines(numbers: range) -> str:
    return "".join(f"{number}\n" for number in numbers)


def add_user(cluster: RecordedCluster) -> None:
    """The user may use every topic but `secrets`."""
    cluster.run("user add app --password-file -", PASSWORD)
    cluster.run("acl add app all --topic * --group * --txn *")
    cluster.run("acl add app all --deny --topic secrets")


def write_topics(cluster: RecordedCluster) -> None:
    tiered = TIERED if cluster.case.has_bucket else ""
    for topic in [f"orders {tiered}", "payments", "secrets -c max.message.bytes=4321", "deleted"]:
        cluster.run(f"topic create {topic} -p 1 -r {len(cluster.ids)} -c retention.ms=-1")
    cluster.insist("cluster health")
    for start, codec in [(0, "none"), (10, "lz4"), (20, "zstd")]:
        cluster.run(f"topic produce orders -z {codec}", lines(range(start, start + 10)))
    cluster.run("topic trim orders --before 5")
    cluster.run("topic delete deleted")


def commit_offsets(cluster: RecordedCluster) -> None:
    """The groups commit the offsets 10 and up."""

    def attempt(consumer: Consumer, position: TopicPartition) -> bool:
        with contextlib.suppress(KafkaException):
            results = consumer.commit(offsets=[position], asynchronous=False)
            return not any(it.error for it in results or [])
        return False

    for offset, group in enumerate(GROUPS, 10):
        settings = cluster.client_settings({"group.id": group, "enable.auto.commit": False})
        with contextlib.closing(Consumer(settings)) as consumer:
            # Twice, because after a reboot, an unsynced last batch is cut if it begins an epoch.
            for position in (TopicPartition("orders", 0, it) for it in [offset - 1, offset]):
                commit = functools.partial(attempt, consumer, position)
                until(f"{group} has committed", commit, TIMEOUT_SECONDS)


def write_transactions(cluster: RecordedCluster) -> Producer:
    """Each has a record and an offset. Returns the producer, whose last transaction stays open.

    The bucket is filled before that one, because a flush would wait for its timeout.
    """
    producer = Producer(cluster.client_settings({"transactional.id": "billing"}))
    group = Consumer({"group.id": "copier", "log_level": 0}).consumer_group_metadata()
    producer.init_transactions(TIMEOUT_SECONDS)
    for offset, fate in enumerate(["committed", "aborted", "open"], 20):
        if fate == "open" and cluster.case.has_bucket:
            fill_bucket(cluster)
        producer.begin_transaction()
        producer.produce("payments", fate.encode())
        assert producer.flush(TIMEOUT_SECONDS) == 0
        offsets = [TopicPartition("orders", 0, offset)]
        producer.send_offsets_to_transaction(offsets, group, TIMEOUT_SECONDS)
        if fate == "committed":
            producer.commit_transaction(TIMEOUT_SECONDS)
        elif fate == "aborted":
            producer.abort_transaction(TIMEOUT_SECONDS)
    cluster.run("topic produce payments", "behind\n")
    return producer


def finish_jobs(cluster: RecordedCluster) -> None:
    cluster.run("group config workers --set share.auto.offset.reset=earliest")
    cluster.run("topic consume orders --share workers --count 4")


def fill_bucket(cluster: RecordedCluster) -> None:
    """Waits until the bucket has the orders and groups, and the disks lack the first 20 orders."""
    if cluster.case.release != "0.3.0":
        cluster.insist("tier flush")
    old_segments = [f"orders-0/{offset:020}.log" for offset in [0, 10]]
    until("segments leave the disks", lambda: not any(map(cluster.has_replica_file, old_segments)))
    words = [cluster.binary, "restore", f"file://{cluster.directory}/bucket", "--dry-run", "--json"]

    def is_saved() -> bool:
        output = subprocess.run(words, capture_output=True, text=True, check=False).stdout
        saved = json.loads(output or "{}")
        has_orders = any(topic["offsets"] == 25 for topic in saved.get("topics", []))
        return has_orders and saved["groups"] > len(GROUPS)

    until("the bucket is complete", is_saved, pause=1)


def reach_level(cluster: RecordedCluster) -> None:
    if cluster.case.level > 0:
        cluster.run(f"cluster features upgrade milena.version={cluster.case.level}")


def fill(cluster: RecordedCluster) -> None:
    write_topics(cluster)
    if cluster.case.has_users:
        add_user(cluster)
        finish_jobs(cluster)
    commit_offsets(cluster)


def record(case: Case, binaries: dict[str, str]) -> None:
    with scratch_directory() as root:
        members = ["bucket"] if case.has_bucket else []
        for member in members:
            (root / member).mkdir()
        with RecordedCluster(case, binaries[case.founder or case.release], root) as cluster:
            if case.founder:
                cluster.start()
                fill(cluster)
                cluster.stop()
                cluster.binary = binaries[case.release]
            cluster.start()
            reach_level(cluster)
            if not case.founder:
                fill(cluster)
            _producer = write_transactions(cluster)
            cluster.insist("cluster health")
            if case.end == "stopped":
                cluster.stop()
        members += map(str, cluster.nodes)
        archive = TESTING / f"nodes/fixtures/releases/{case.name}.tar.gz"
        pack_whole(archive, root, members, *LEFT_OUT)
        print(f"{archive.name}: {archive.stat().st_size} bytes", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+")
    parser.add_argument("--only", default="*", help="a pattern of the archives' names")
    parser.add_argument("--is-anonymous", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.is_anonymous:
        unshare = ["unshare", "--map-root-user", "--uts", "--net", "--mount"]
        again = [sys.executable, *sys.argv, "--is-anonymous"]
        os.execvp(unshare[0], [*unshare, "sh", "-c", ANONYMOUS_MACHINE, "sh", *again])
    binaries = dict(it.split("=", 1) for it in arguments.binaries)
    if unknown := binaries.keys() - HIGHEST_LEVELS.keys():
        parser.error(f"add the release {min(unknown)} to HIGHEST_LEVELS")
    for case in CASES:
        has_binaries = {case.release, case.founder or case.release} <= binaries.keys()
        if has_binaries and fnmatch.fnmatch(case.name, arguments.only):
            record(case, binaries)


if __name__ == "__main__":
    main()
