"""The CPU usage of a node with many partitions, shortly after a write to each."""

import time

from .setup import Setup, progress
from .table import IDLE_CPU
from .usage import cpu_seconds

TOPIC = "idle"
PARTITIONS = 50_000
# The most that one request may create.
STEP = 10_000
WINDOWS = {"% of a core, 0 to 5 s later": 5, IDLE_CPU: 5, "% of a core, 10 to 45 s later": 35}


def measure(setup: Setup, row: str) -> None:
    """Leaves out Kafka, which needs more maps and open files than the usual limits allow."""
    for cluster in (cluster for cluster in setup.clusters if cluster.name == "milena"):
        progress(f"creating {PARTITIONS} partitions")
        for count in range(STEP, PARTITIONS + 1, STEP):
            action = "create" if count == STEP else "alter"
            setup.call(cluster, f"topic {action} {TOPIC} --partitions {count} --timeout 120")
        setup.await_logs(cluster, TOPIC)
        # With a rate, it writes to all partitions in turn. First writes are too slow for more.
        setup.call(cluster, f"bench produce --topic {TOPIC} --rate {PARTITIONS // 4} --seconds 5")
        for metric, seconds in WINDOWS.items():
            before = cpu_seconds(cluster.pids)
            time.sleep(seconds)
            share = (cpu_seconds(cluster.pids) - before) / seconds
            setup.table.add(row, cluster.name, {metric: share * 100})
        written = sum(bool(one["end_offset"]) for one in setup.partitions(cluster, TOPIC))
        setup.table.add(row, cluster.name, {"(partitions written)": written})
