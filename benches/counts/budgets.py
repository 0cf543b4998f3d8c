"""The committed limits: for each row, the most that one batch may cost."""

import json
from collections.abc import Iterator
from pathlib import Path

from .loads import Row
from .profile import METRICS

FILE = Path(__file__).with_name("budgets.json")
# Covers the variation between runs, and the routines that libraries select for a processor.
HEADROOM = 1.05
# The calls of `epoll_wait` for large requests vary by half of this.
MIN_HEADROOM = 0.1


def read_budgets() -> dict[str, dict[str, float]]:
    return dict(json.loads(FILE.read_text()))


def update_budgets(rows: list[Row]) -> None:
    def limit(count: float) -> float:
        allowed = max(count * HEADROOM, count + MIN_HEADROOM)
        return round(allowed) if allowed >= 100 else round(allowed, 2)

    measured = {row.name: {it: limit(row.per_batch(it)) for it in METRICS} for row in rows}
    FILE.write_text(json.dumps(read_budgets() | measured, indent=2) + "\n")


def violations(row: Row) -> Iterator[str]:
    budget = read_budgets().get(row.name, {})
    for metric in METRICS:
        count, name = row.per_batch(metric), metric.replace("_", " ")
        if metric not in budget:
            yield f"{row.name} has no budget for {name}"
        elif count > budget[metric]:
            yield f"{row.name} takes {count:,.2f} {name} per batch, of {budget[metric]:,} allowed"
