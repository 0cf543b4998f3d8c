"""The counts of rows A and E, from `counts.sh`, which starts its own nodes."""

import json
from pathlib import Path

from .setup import Setup

SCRIPT = Path(__file__).parent.parent / "counts.sh"
METRICS = ("instructions", "atomics", "allocations")


def measure(setup: Setup, row: str) -> None:
    if all(cluster.name != "milena" for cluster in setup.clusters):
        return
    load = row.removesuffix("-counts")
    output = setup.run("env", f"MILENA={setup.milena}", SCRIPT, "--json", "--no-check", load)
    counts = json.loads(output)[load]["per_record"]
    setup.table.add(row, "milena", {metric: counts[metric] for metric in METRICS})
