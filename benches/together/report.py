"""The results of a run, as a Markdown table and as JSON.

Metrics in parentheses describe the load, and are neither better nor worse.
"""

import json
from collections.abc import Iterator, Sequence
from pathlib import Path

from workloads.table import Goal, divide, format_value

from .meter import MIN_RATE_SHARE, Values
from .rows import Row

BROKERS = ("milena", "kafka", "baseline")
HIGHER_IS_BETTER = {"transactions/s"}
RATES = "(% of the rates)"


class Report:
    def __init__(self, settings: dict[str, float], brokers: Sequence[str]) -> None:
        self.settings, self.brokers = settings, set(brokers)
        self.values: dict[str, dict[str, Values]] = {}
        """By row and broker."""
        self.notes: dict[str, dict[str, str]] = {}
        """Why a broker has no values, by row and broker."""

    def reuse(self, file: Path) -> None:
        """Takes the values of the brokers that this run does not measure from an earlier one."""
        earlier = json.loads(file.read_text())
        if earlier["settings"] != self.settings:
            raise ValueError(f"it has other settings: {earlier['settings']}")
        measured = set(self.brokers)
        for row, brokers in earlier["rows"].items():
            self.values[row] = {name: it for name, it in brokers.items() if name not in measured}
            self.brokers |= set(self.values[row])

    def save(self, file: Path) -> None:
        report = {"settings": self.settings, "rows": self.values, "notes": self.notes}
        file.write_text(json.dumps(report, indent=1, ensure_ascii=False) + "\n")

    def others(self) -> list[str]:
        return [it for it in BROKERS[1:] if it in self.brokers]

    def header(self) -> str:
        others = (cell for it in self.others() for cell in (it.capitalize(), "Ratio"))
        cells = ["Load", "Metric", "Milena", *others, "Goal"]
        return f"{line(cells)}\n{line(['---'] * len(cells))}"

    def lines(self, row: Row) -> Iterator[str]:
        brokers, notes = self.values.get(row.name, {}), self.notes.get(row.name, {})
        scale = self.settings["scale"]
        title = row.title if scale == 1 else f"{row.title} (scale {scale:g})"
        slow = [name for name, it in brokers.items() if it.get(RATES, 100) < 100 * MIN_RATE_SHARE]
        for metric in dict.fromkeys(it for name in BROKERS for it in brokers.get(name, {})):
            values = {name: it[metric] for name, it in brokers.items() if metric in it}
            yield line([title, metric, *self.cells(metric, values, row.goals.get(metric), slow)])
            title = ""
        for name, note in notes.items():
            yield line([title, f"**{name}: {note}**", *[""] * (2 + 2 * len(self.others()))])
            title = ""

    def cells(self, metric: str, values: Values, goal: Goal | None, slow: list[str]) -> list[str]:
        """`slow` has the brokers that have not reached the row's rates."""
        milena = values.get("milena")
        cells = [format_value(milena)]
        for name in self.others():
            cells += map(format_value, (values.get(name), ratio(metric, milena, values.get(name))))
        if metric == RATES:
            return [*cells, f"**not reached by {', '.join(slow)}**" if slow else "reached"]
        return [*cells, verdict(goal, milena, ratio(metric, milena, values.get("kafka")), slow)]


def ratio(metric: str, milena: float | None, other: float | None) -> float | None:
    """Above 1, it favors Milena."""
    if metric.startswith("(") or "÷" in metric:
        return None
    return divide(milena, other) if metric in HIGHER_IS_BETTER else divide(other, milena)


def verdict(
    goal: Goal | None, value: float | None, ratio_to_kafka: float | None, slow: list[str]
) -> str:
    if not goal:
        return ""
    is_ratio = goal.subject == "ratio"
    actual = ratio_to_kafka if is_ratio else value
    text = f"{'ratio to Kafka ' * is_ratio}{goal.relation} {goal.bound:g}"
    if actual is None:
        return text
    if "milena" in slow or (is_ratio and "kafka" in slow):
        return f"{text}: **a rate was not reached**"
    is_met = actual >= goal.bound if goal.relation == "≥" else actual <= goal.bound
    return f"{text}: {'met' if is_met else '**missed**'}"


def line(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cells)} |"
