#!/usr/bin/env python3
"""Has 0.1.0 and 0.2.0 leave transactions open that can still commit after an upgrade.

    record_open_transactions.py MILENA_132BC03 MILENA_48073FED testing/nodes/fixtures

The nodes run in the year 2100, so that a transaction's timeout begins when a test loads it.
Each archive lists its producers in `producers`, as lines of `NAME ID EPOCH`.
`testing/nodes/durability/upgrade.rs` opens the archives and expects what is written here.
Needs confluent-kafka, libfaketime and tar.
"""

import pathlib
import socket
import struct
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "harness"))
from archives import pack
from launcher import Cluster, scratch_directory, until
from make_fixtures import GROUPS, SETTINGS, TIMEOUT_SECONDS, commit, wait_until_in_sync

FIND_COORDINATOR, INIT_PRODUCER_ID, ADD_OFFSETS, END_TRANSACTION, COMMIT = 10, 22, 25, 26, 28
GROUP, TRANSACTION = 0, 1
TRANSACTION_TIMEOUT_MS = 600_000


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def call(endpoint: str, api: int, version: int, body: bytes) -> bytes:
    """Returns the response after its throttle time."""
    request = struct.pack(">hhi", api, version, 1) + string("recorder") + body
    host, port = endpoint.split(":")
    with socket.create_connection((host, int(port))) as server, server.makefile("rb") as responses:
        server.sendall(struct.pack(">i", len(request)) + request)
        return responses.read(int.from_bytes(responses.read(4)))[8:]


class StepwiseProducer:
    """Sends the requests of a transaction one by one, which no client library allows."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster, self.name = cluster, name
        body = string(name) + struct.pack(">i", TRANSACTION_TIMEOUT_MS)
        self.id_and_epoch = self.request(TRANSACTION, name, INIT_PRODUCER_ID, body)[2:]
        with (cluster.directory / "producers").open("a") as file:
            print(name, *struct.unpack(">qh", self.id_and_epoch), file=file)

    def request(self, key_type: int, key: str, api: int, body: bytes) -> bytes:
        """Repeats a request until the coordinator accepts it."""

        def attempt() -> bytes | None:
            # This creates the coordinator's topic.
            call(self.cluster.endpoint(), FIND_COORDINATOR, 1, string(key) + bytes([key_type]))
            responses = (call(self.cluster.endpoint(it), api, 0, body) for it in self.cluster.ids)
            error_code = slice(-2, None) if api == COMMIT else slice(2)
            return next((it for it in responses if it[error_code] == bytes(2)), None)

        return until(f"request {api} of {self.name} succeeds", attempt, TIMEOUT_SECONDS)

    def add_offsets(self, group: str) -> None:
        body = string(self.name) + self.id_and_epoch + string(group)
        self.request(TRANSACTION, self.name, ADD_OFFSETS, body)

    def commit_offset(self, group: str, offset: int) -> None:
        topics = struct.pack(">i", 1) + string("input") + struct.pack(">iiqh", 1, 0, offset, -1)
        body = string(self.name) + string(group) + self.id_and_epoch + topics
        self.request(GROUP, group, COMMIT, body)

    def commit_transaction(self) -> None:
        body = string(self.name) + self.id_and_epoch + bytes([True])
        self.request(TRANSACTION, self.name, END_TRANSACTION, body)


def start(cluster: Cluster) -> None:
    library = next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    clock = ["env", f"LD_PRELOAD={library}", "FAKETIME=+73y", "DONT_FAKE_MONOTONIC=1"]
    for node in cluster.ids:
        in_cluster = {**cluster.quorum_settings(node, [1, 2, 3]), **SETTINGS}
        cluster.serve(node, in_cluster if len(cluster.ids) > 1 else {}, wrapper=clock)
    wait_until_in_sync(cluster)


def create_input(cluster: Cluster) -> None:
    # The nodes keep this address, at which no test listens.
    cluster.host = "127.0.0.2"
    start(cluster)
    cluster.run(f"topic create input -p 1 -r {min(len(cluster.ids), 3)} -c retention.ms=-1")


def fill_cluster(cluster: Cluster) -> None:
    """Each group has an open transaction, which for every third lacks its offset so far."""
    create_input(cluster)
    commit(cluster, "billing", 1)
    for number, group in list(enumerate(GROUPS))[16:]:
        producer = StepwiseProducer(cluster, f"{group}-copier")
        # This leaves a marker with the epoch of the old coordinator.
        producer.add_offsets(group)
        producer.commit_offset(group, 101 + number)
        producer.commit_transaction()
        producer.add_offsets(group)
        if number % 3 != 0:
            producer.commit_offset(group, 102 + number)
    wait_until_in_sync(cluster)


def fill_node(node: Cluster, second: str) -> None:
    """0.1.0 commits in a group's old partition, and 0.2.0 has a pending offset in the new one."""
    create_input(node)
    commit(node, "billing", 1)
    for _ in range(2):
        StepwiseProducer(node, "teller")
    node.nodes[1].stop()
    node.binary = second
    start(node)
    producer = StepwiseProducer(node, "payments")
    producer.add_offsets("billing")
    producer.commit_offset("billing", 2)


def main(first: str, second: str, directory: str) -> None:
    with scratch_directory() as root:
        with Cluster(first, root, 5) as cluster:
            fill_cluster(cluster)
        archive = f"{directory}/open-transactions-132bc03.tar.gz"
        pack(archive, root, ["producers", *map(str, cluster.ids)], "*.sock")
    with scratch_directory() as root:
        with Cluster(first, root) as node:
            fill_node(node, second)
        archive = f"{directory}/open-transactions-132bc03-then-48073fed.tar.gz"
        pack(archive, root, ["producers", "1"], "*.sock")


if __name__ == "__main__":
    main(*sys.argv[1:])
