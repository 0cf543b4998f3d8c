"""A pytest plugin that points kazoo's own tests to the servers in ZOOKEEPER_SERVERS."""

import os
from types import SimpleNamespace

import kazoo.testing.harness


class RunningCluster(list[SimpleNamespace]):
    """Stands in for the class that starts and stops servers."""

    def terminate(self) -> None:
        """The servers outlive each class of tests."""

    def get_logs(self) -> list[str]:
        return []


ADDRESSES = os.environ["ZOOKEEPER_SERVERS"].split(",")
CLUSTER = RunningCluster(SimpleNamespace(address=address, running=True) for address in ADDRESSES)
kazoo.testing.harness.get_global_cluster = lambda: CLUSTER
