"""Formats rows as Markdown tables and as JSON."""

from collections.abc import Iterator

from .budgets import read_budgets
from .loads import Row
from .profile import METRICS
from .purposes import by_purpose

PURPOSE_METRICS = ("instructions", "atomics", "allocations")
COLUMNS = (*METRICS, "handoffs")


def as_json(row: Row) -> dict[str, object]:
    return {
        **{f"per_{unit}": counts for unit, counts in by_unit(row).items()},
        "budget_per_batch": read_budgets().get(row.name),
        "purposes_per_batch": purposes(row),
        "system_calls_per_batch": {
            name: count / row.batches for name, count in row.profile.system_calls.most_common()
        },
    }


def totals_table(rows: list[Row]) -> str:
    lines: dict[str, dict[str, float]] = {}
    for row in rows:
        lines |= {f"{row.name}, per {unit}": counts for unit, counts in by_unit(row).items()}
        lines[f"{row.name}, budget per batch"] = read_budgets().get(row.name, {})
    return "\n".join(table("Sum over the nodes", COLUMNS, lines))


def purposes_table(row: Row) -> str:
    return "\n".join(table(f"{row.name}, per batch", PURPOSE_METRICS, purposes(row)))


def by_unit(row: Row) -> dict[str, dict[str, float]]:
    units = {"request": row.requests, "record": row.records, "batch": row.batches}
    return {
        unit: {metric: row.profile.total(metric) / count for metric in COLUMNS}
        for unit, count in units.items()
    }


def purposes(row: Row) -> dict[str, dict[str, float]]:
    counts = {metric: by_purpose(row.profile, metric) for metric in PURPOSE_METRICS}
    return {
        purpose: {metric: it[purpose] / row.batches for metric, it in counts.items()}
        for purpose, instructions in sorted(counts["instructions"].items(), key=lambda it: -it[1])
        if instructions >= row.batches
    }


def table(head: str, columns: tuple[str, ...], lines: dict[str, dict[str, float]]) -> Iterator[str]:
    def line(name: str, cells: list[str]) -> str:
        return f"| {name:28} |" + "".join(f" {cell:>12} |" for cell in cells)

    yield line(head, [column.replace("_", " ").capitalize() for column in columns])
    yield line("---", ["---:"] * len(columns))
    for name, counts in lines.items():
        yield line(name, [number(counts[it]) if it in counts else "" for it in columns])


def number(count: float) -> str:
    return f"{count:,.0f}" if count >= 100 else f"{count:.2f}"
