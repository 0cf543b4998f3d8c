"""The results, as Markdown and as JSON."""

import json
import math
from dataclasses import asdict, dataclass, field
from pathlib import Path

from .stacks import Stack

COLUMNS = [
    *("Row", "Measurement", "Broker", "Result", "Goal", "Met", "Requests"),
    *("Client: mean / p99 / max ms", "Broker: mean / max ms", "Client's lateness ms"),
]
LISTED_STACKS = 12
OVERLOADED_MS = 100
VERDICTS = {True: "yes", False: "**no**", None: "unknown: slow baseline"}


@dataclass
class Latency:
    count: int
    mean_ms: float
    p99_ms: float
    max_ms: float
    client_lateness_ms: float
    """The most that the client was behind its schedule, which shows a stall of the machine."""
    broker_mean_ms: float | None
    """Over all nodes and all requests of the API, including those of other streams."""
    broker_max_ms: tuple[float, float]

    def cells(self) -> list[str]:
        low, high = self.broker_max_ms
        longest = f"> {low:,g}" if math.isinf(high) else f"{'≤ ' * (low < high)}{high:,g}"
        mean_ms = self.broker_mean_ms
        return [
            f"{self.count:,}",
            " / ".join(map(format_number, (self.mean_ms, self.p99_ms, self.max_ms))),
            "" if mean_ms is None else f"{format_number(mean_ms)} / {longest}",
            format_number(self.client_lateness_ms),
        ]


@dataclass
class Measurement:
    name: str
    value: float
    """Infinite if the awaited event did not happen while it was observed."""
    unit: str
    goal: float
    latency: Latency | None = None
    baseline: Latency | None = None
    is_goal_minimum: bool = False
    is_within_noise: bool = False
    """Whether one period of the baseline alone would give the other verdict."""
    is_met: bool | None = field(init=False)
    """`None` if the baseline was so slow that it would hide a miss."""

    def __post_init__(self) -> None:
        self.is_met = self.value >= self.goal if self.is_goal_minimum else self.value <= self.goal
        if self.is_met and self.baseline and self.baseline.p99_ms > OVERLOADED_MS:
            self.is_met = None

    def cells(self) -> list[str]:
        value = "unending" if math.isinf(self.value) else f"{format_number(self.value)} {self.unit}"
        goal = f"{'≥' if self.is_goal_minimum else '≤'} {format_number(self.goal)}"
        periods = [it.cells() for it in (self.baseline, self.latency) if it]
        details = map(" → ".join, zip(*periods, strict=True))
        verdict = VERDICTS[self.is_met] + ", within noise" * self.is_within_noise
        return [value, goal, verdict, *details]


@dataclass
class Result:
    row: str
    broker: str
    file_system: str
    threads: int | None
    measurements: list[Measurement] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    stacks: list[tuple[Stack, int]] = field(default_factory=list)
    error: str | None = None
    seconds: float = 0

    @property
    def subject(self) -> str:
        threads = f", {self.threads} threads" if self.threads else ""
        return f"{self.broker}, {self.file_system}{threads}"

    def lines(self) -> list[list[str]]:
        lines = [[self.row, it.name, self.subject, *it.cells()] for it in self.measurements]
        return lines + [[self.row, f"**Failed:** {self.error}", self.subject]] * bool(self.error)

    def details(self) -> str:
        lines = [f"## {self.row}: {self.subject}", "", *(f"- {note}" for note in self.notes)]
        if self.stacks:
            lines += ["", "Samples of kernel stacks while requests missed the goal:", ""]
        for stack, count in self.stacks[:LISTED_STACKS]:
            lines.append(f"- {count} of `{stack.thread}` on node {stack.node}: `{stack.frames}`")
        return "\n".join(lines)


def format_number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def format_table(results: list[Result]) -> str:
    """Puts the lines of the same measurement next to each other."""
    lines = [line for result in results for line in result.lines()]
    rows, names = [line[0] for line in lines], [line[:2] for line in lines]
    lines.sort(key=lambda line: (rows.index(line[0]), names.index(line[:2])))
    return "\n".join(f"| {' | '.join(it)} |" for it in [COLUMNS, ["---"] * len(COLUMNS), *lines])


def save(results: list[Result], directory: Path) -> None:
    sections = [format_table(results), *(result.details() for result in results)]
    (directory / "results.md").write_text("\n\n".join(sections) + "\n")
    # JSON has no infinity, so it becomes null.
    plain = json.loads(json.dumps([asdict(it) for it in results]), parse_constant=lambda _: None)
    (directory / "results.json").write_text(json.dumps(plain, indent=1) + "\n")
