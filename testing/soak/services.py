"""The clients of the schema registry and of the ZooKeeper listener."""

import contextlib
import itertools
import json
import logging
import time
from functools import partial
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, ConnectionLoss, NodeExistsError, SessionExpiredError
from kazoo.handlers.threading import KazooTimeoutError

from .deployment import REGISTRY_PORT, ZOOKEEPER_PORT, Cluster, Deployment
from .ledger import require
from .state import Soak, retry

# The first subjects stay to the end. Of the others, the oldest is deleted.
PERMANENT_SUBJECTS, MAX_SUBJECTS = 10, 60
ZNODE_COUNT = 20
ZOOKEEPER_ERRORS = (ConnectionLoss, SessionExpiredError, KazooTimeoutError)
TIMEOUT_SECONDS = 30


def schema_of(number: int) -> dict[str, object]:
    return {"type": "record", "name": "Soak", "fields": [{"name": f"f{number}", "type": "long"}]}


class Registry:
    """Registers, reads and deletes schemas, with each request at a random node."""

    def __init__(self, soak: Soak, source: Cluster) -> None:
        self.soak, self.source, self.random = soak, source, soak.random("registry")
        self.ids: dict[int, int] = {}

    def run(self) -> None:
        self.soak.progress("schemas registered", 0)
        for number in itertools.count():
            self.register(number)
            self.check(number)
            self.check(self.random.choice(list(self.ids)))
            if len(self.ids) > MAX_SUBJECTS:
                self.delete(list(self.ids)[PERMANENT_SUBJECTS])
            if self.soak.stopping.wait(3):
                break
        for number in self.ids:
            self.check(number)

    def call(self, method: str, path: str, body: object = None) -> Any:
        def attempt() -> tuple[int, str]:
            node = self.random.choice(self.source.nodes)
            return self.source.request(node, REGISTRY_PORT, method, path, body)

        status, text = retry(f"{method} {path}", attempt, OSError)
        # An earlier attempt of a deletion may have succeeded.
        is_expected = status == 200 or (status, method) == (404, "DELETE")
        require(is_expected, f"{method} {path} returned {status} {text}")
        return json.loads(text)

    def register(self, number: int) -> None:
        body = {"schema": json.dumps(schema_of(number))}
        given = self.call("POST", f"/subjects/soak-{number}/versions", body)["id"]
        require(given > max(self.ids.values(), default=0), f"the id {given} is used again")
        self.ids[number] = given
        self.soak.progress("schemas registered")

    def check(self, number: int) -> None:
        latest = self.call("GET", f"/subjects/soak-{number}/versions/latest")
        by_id = self.call("GET", f"/schemas/ids/{self.ids[number]}")
        found = (latest["id"], latest["version"], json.loads(by_id["schema"]))
        expected = (self.ids[number], 1, schema_of(number))
        require(found == expected, f"soak-{number} is {found} instead of {expected}")
        self.soak.count("schemas read")

    def delete(self, number: int) -> None:
        del self.ids[number]
        self.call("DELETE", f"/subjects/soak-{number}")
        self.call("DELETE", f"/subjects/soak-{number}?permanent=true")
        self.soak.count("schemas deleted")


class Tree:
    """Counts in persistent znodes with compare-and-set, and checks the life of ephemeral ones."""

    def __init__(self, soak: Soak, deployment: Deployment) -> None:
        self.soak, self.deployment = soak, deployment
        self.versions = {f"/soak/counter-{index}": 0 for index in range(ZNODE_COUNT)}
        # The znodes whose last write may or may not take effect.
        self.in_doubt: set[str] = set()
        logging.getLogger("kazoo").setLevel(logging.CRITICAL)
        self.client = retry("open a session", self.connect, *ZOOKEEPER_ERRORS)
        for path in self.versions:
            retry(f"create {path}", partial(self.create, path), *ZOOKEEPER_ERRORS)

    def create(self, path: str) -> None:
        with contextlib.suppress(NodeExistsError):
            self.client.create_async(path, b"0", makepath=True).get(timeout=TIMEOUT_SECONDS)

    def connect(self) -> Any:
        client = KazooClient(
            self.deployment.source.addresses(ZOOKEEPER_PORT),
            timeout=TIMEOUT_SECONDS,
            connection_retry={"max_tries": -1, "max_delay": 2},
            use_ssl=True,
            ca=str(self.deployment.source.authority),
            certfile=str(self.deployment.zookeeper_certificate),
            keyfile=str(self.deployment.zookeeper_key),
        )
        client.start(TIMEOUT_SECONDS)
        return client

    def count_up(self) -> None:
        self.soak.progress("znode writes", 0)
        self.soak.count("znode watch events", 0)
        random = self.soak.random("znodes")
        while not self.soak.stopping.wait(0.5):
            path = random.choice(list(self.versions))
            retry(f"write {path}", partial(self.increment, path), *ZOOKEEPER_ERRORS)
        for path in self.versions:
            retry(f"read {path}", partial(self.check, path), *ZOOKEEPER_ERRORS)

    def notice(self, _event: object) -> None:
        self.soak.count("znode watch events")

    def check(self, path: str) -> None:
        self.client.sync_async(path).get(timeout=TIMEOUT_SECONDS)
        data, stat = self.client.get_async(path, self.notice).get(timeout=TIMEOUT_SECONDS)
        known = self.versions[path]
        if path in self.in_doubt and stat.version == known + 1:
            self.in_doubt.remove(path)
            known = self.versions[path] = known + 1
        found = (stat.version, data)
        require(found == (known, b"%d" % known), f"{path} is {found} instead of version {known}")

    def increment(self, path: str) -> None:
        self.check(path)
        version, was_in_doubt = self.versions[path], path in self.in_doubt
        self.in_doubt.add(path)
        try:
            self.client.set_async(path, b"%d" % (version + 1), version).get(timeout=TIMEOUT_SECONDS)
        except BadVersionError:
            require(was_in_doubt, f"{path} has changed from version {version} without a write")
            return
        self.in_doubt.remove(path)
        self.versions[path] = version + 1
        self.soak.progress("znode writes")

    def cycle_sessions(self) -> None:
        self.soak.progress("ephemeral znodes", 0)
        while not self.soak.stopping.is_set():
            path = retry("hold an ephemeral znode", self.hold_ephemeral, *ZOOKEEPER_ERRORS)
            # A znode that outlives its session stalls the count.
            while self.exists(path):
                time.sleep(1)
            self.soak.progress("ephemeral znodes")

    def hold_ephemeral(self) -> str:
        """Creates a znode in a new session, which must have it until it is closed."""
        owner = self.connect()
        try:
            session = owner.client_id
            creation = owner.create_async("/soak/member-", ephemeral=True, sequence=True)
            path: str = creation.get(timeout=TIMEOUT_SECONDS)
            self.soak.stopping.wait(10)
            exists = self.exists(path)
            owner.sync_async(path).get(timeout=TIMEOUT_SECONDS)
            is_same_session = session is not None and owner.client_id == session
            require(exists or not is_same_session, f"{path} is gone, but its session is alive")
            return path
        finally:
            owner.stop()
            owner.close()

    def exists(self, path: str) -> bool:
        def attempt() -> bool:
            self.client.sync_async(path).get(timeout=TIMEOUT_SECONDS)
            return self.client.exists_async(path).get(timeout=TIMEOUT_SECONDS) is not None

        return retry(f"read {path}", attempt, *ZOOKEEPER_ERRORS)
