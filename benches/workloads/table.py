"""The results, their goals, and the Markdown table."""

import json
from pathlib import Path
from typing import NamedTuple

SYSTEMS = ("milena", "kafka", "floor")
TITLES = {
    "A": "A. Three nodes, 1,000 partitions, at a fixed rate",
    "C": "C. Three late reads of 16 partitions",
    "D": "D. Batches of 900 kB without a rate limit",
    "G": "G. 50,000 partitions after a write",
}
CPU = "CPU µs per record"
CPU_PER_GIB = "CPU-s/GiB"
IDLE_CPU = "% of a core, 5 to 10 s later"
DEVICE_BYTES = "device bytes per byte of a replica"
PRODUCE_P99 = "produce p99 ms"


class Goal(NamedTuple):
    """A bound on Milena's `value`, or on its `ratio` to Kafka."""

    subject: str
    relation: str
    bound: float


GOALS = {
    ("A", CPU): Goal("ratio", "≥", 8),
    ("A", DEVICE_BYTES): Goal("ratio", "≥", 1),
    ("C", "read 1: MB/s"): Goal("ratio", "≥", 1.2),
    ("C", "read 2: CPU-s/GiB"): Goal("ratio", "≥", 1),
    ("C", "read 3: CPU-s/GiB"): Goal("ratio", "≥", 1),
    ("D", "p99 ms"): Goal("ratio", "≥", 1),
    ("G", IDLE_CPU): Goal("value", "≤", 3),
}


class Table:
    """Values by row, metric and system, which are saved after each change."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.rows: dict[str, dict[str, dict[str, float]]] = (
            json.loads(path.read_text()) if path.exists() else {}
        )

    def add(self, row: str, system: str, values: dict[str, float]) -> None:
        for metric, value in values.items():
            self.rows.setdefault(row, {}).setdefault(metric, {})[system] = value
        self.path.write_text(json.dumps(self.rows, indent=1))

    def fail(self, row: str) -> None:
        self.rows.setdefault(row, {})["**failed, or incomplete**"] = {}
        self.add(row, "", {})

    def value(self, row: str, metric: str, system: str) -> float | None:
        return self.rows.get(row, {}).get(metric, {}).get(system)

    def markdown(self, only: str | None = None) -> str:
        header = ["Load", "Metric", "Milena", "Kafka", "Ratio", "Floor", "Milena ÷ floor", "Goal"]
        lines = [header, ["---"] * len(header)]
        for row, title in TITLES.items():
            metrics = self.rows.get(row, {}) if only in (None, row) else {}
            for index, (metric, values) in enumerate(metrics.items()):
                lines.append(["" if index else title, metric, *cells(row, metric, values)])
        return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def cells(row: str, metric: str, values: dict[str, float]) -> list[str]:
    milena, kafka, floor = (values.get(system) for system in SYSTEMS)
    is_speed = metric.endswith("/s")
    ratio = divide(milena, kafka) if is_speed else divide(kafka, milena)
    # Metrics in parentheses describe the load, and are neither better nor worse.
    if metric.startswith("("):
        ratio = None
    multiple = divide(milena, floor)
    verdict = ""
    if goal := GOALS.get((row, metric)):
        actual = {"value": milena, "ratio": ratio}[goal.subject]
        prefix = {"value": "", "ratio": "ratio "}[goal.subject]
        verdict = f"{prefix}{goal.relation} {goal.bound:g}"
        if actual is not None:
            is_met = actual >= goal.bound if goal.relation == "≥" else actual <= goal.bound
            verdict += ": met" if is_met else ": **missed**"
    return [*map(format_value, (milena, kafka, ratio, floor, multiple)), verdict]


def divide(dividend: float | None, divisor: float | None) -> float | None:
    return dividend / divisor if dividend is not None and divisor else None


def format_value(value: float | None) -> str:
    if value is None:
        return ""
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"
