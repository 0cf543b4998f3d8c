"""The rows in the order in which they run, with their clusters and goals."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from workloads.table import Goal

from . import cluster_rows, node_rows, volume_rows
from .clusters import SLOW_SYNC_VOLUME, VOLUME, Topology
from .meter import Trial, Values

ON_VOLUME = Topology("one node on a volume", volume=VOLUME)
ONE_NODE = Topology("one node")
IN_MEMORY = Topology("one node on tmpfs", is_in_memory=True)
SECURE = Topology("one secure node", is_secure=True)
SLOW_SYNCS = Topology("three nodes with slow syncs", brokers=3, volume=SLOW_SYNC_VOLUME)
GROWING = Topology("four nodes on volumes", brokers=4, volume=VOLUME)
PRODUCTION = Topology(
    "production", brokers=3, controllers=3, directories=2, volume=VOLUME, is_secure=True
)


@dataclass(frozen=True)
class Row:
    name: str
    title: str
    topology: Topology
    measure: Callable[[Trial], Values]
    goals: Mapping[str, Goal]
    scales: bool = False
    """Whether it runs by default at another scale than 1."""
    has_kafka: bool = True


def ratio(bound: float) -> Goal:
    return Goal("ratio", "≥", bound)


def at_most(bound: float) -> Goal:
    return Goal("value", "≤", bound)


ROWS = [
    Row(
        "mixed",
        "The mixed load on the production topology",
        PRODUCTION,
        cluster_rows.mixed,
        {"% of a core": ratio(5), "produce p99 ms": ratio(1), "end-to-end p99 ms": ratio(1)},
        scales=True,
    ),
    Row(
        "throughput",
        "Volume: 16 transactional producers without a pause",
        ON_VOLUME,
        volume_rows.throughput,
        {"transactions/s": ratio(1)},
    ),
    Row(
        "transactions",
        "Volume: 80 transactions/s, and 2,000 slow partitions",
        ON_VOLUME,
        volume_rows.transactions,
        {
            "alone: median ms": ratio(0.5),
            "both ÷ alone: p90": at_most(1.5),
            "both: device writes/s": ratio(0.7),
            "both ÷ sum: requests": at_most(1.5),
            "both ÷ sum: requests before the last sync": at_most(1.5),
            "both ÷ sum: bytes": at_most(1.5),
        },
    ),
    Row(
        "pause",
        "Volume: a consumer pauses for 20 s at 70 MB/s",
        ON_VOLUME,
        volume_rows.pause,
        {"seconds to catch up": ratio(1)},
    ),
    Row(
        "idle-groups",
        "300 idle groups of three",
        ONE_NODE,
        node_rows.idle_groups,
        {"% of a core": ratio(5)},
        scales=True,
    ),
    Row(
        "waiting",
        "Three groups await 1 MiB from 200 partitions",
        ONE_NODE,
        node_rows.waiting_fetches,
        {"CPU µs per record": ratio(5)},
        scales=True,
    ),
    Row(
        "commits",
        "20 groups commit 50 offsets at a time",
        ONE_NODE,
        node_rows.commits,
        {"CPU µs per commit": ratio(5)},
        scales=True,
    ),
    Row("zstd", "Batches with zstd", ONE_NODE, node_rows.zstd, {"CPU µs per record": ratio(3)}),
    Row(
        "listing",
        "A tool lists 5,000 topics five times a second",
        IN_MEMORY,
        node_rows.listing,
        {"produce p99 ms": ratio(2)},
        scales=True,
    ),
    Row(
        "probe",
        "ApiVersions during Metadata for 10,000 topics",
        IN_MEMORY,
        node_rows.probe,
        {"longest wait in a listing: median ms": at_most(5)},
    ),
    Row(
        "tls",
        "TLS, SCRAM and 2,000 ACLs, to five groups",
        SECURE,
        node_rows.tls,
        {"CPU-s/GiB": ratio(4)},
    ),
    Row(
        "neighbor",
        "Three nodes with syncs of 5 ms: another topic beside transactions",
        SLOW_SYNCS,
        cluster_rows.neighbor,
        {"beside ÷ alone": at_most(1.2)},
    ),
    Row(
        "balancer",
        "The balancer fills a fourth node, each on its own volume",
        GROWING,
        cluster_rows.balancer,
        {"moving ÷ at rest": at_most(2)},
        has_kafka=False,
    ),
]
