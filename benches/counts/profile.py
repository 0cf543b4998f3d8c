"""Reads and sums Callgrind's dumps."""

import re
from collections import Counter, defaultdict
from dataclasses import dataclass

METRICS = ("instructions", "atomics", "allocations", "system_calls")
# Their number depends on the kernel's scheduling, so they are counted apart and have no budget.
HANDOFFS = ("futex", "sched_yield")
ALLOCATOR = re.compile(r"(malloc|calloc|realloc|posix_memalign|memalign|aligned_alloc)(@.*)?")
NAME_LINE = re.compile(r"(\w+)=(\(\d+\))(?: (.*))?")
# The depth of a recursion, and what the compiler adds to make a name unique.
NAME_SUFFIX = re.compile(r"(\.llvm)?(\.\d+)?('\d+)?$")


@dataclass(slots=True)
class Cost:
    instructions: float = 0
    atomics: float = 0
    system_calls: float = 0
    calls: float = 0

    def add(self, other: Cost) -> None:
        self.instructions += other.instructions
        self.atomics += other.atomics
        self.system_calls += other.system_calls
        self.calls += other.calls


class Profile:
    def __init__(self) -> None:
        self.dumps: list[str] = []
        self.system_calls: Counter[str] = Counter()
        self.own: dict[str, Cost] = defaultdict(Cost)
        """By function, without its callees."""
        self.lines: dict[str, dict[str, Cost]] = defaultdict(lambda: defaultdict(Cost))
        """The same by function and source line."""
        self.callers: dict[str, dict[str, Cost]] = defaultdict(lambda: defaultdict(Cost))
        """The whole cost of calls, by callee and caller."""

    def add_dump(self, dump: str) -> None:
        self.dumps.append(dump)
        names: dict[tuple[str, str], str] = {}
        events: list[str] = []
        function = callee = file = ""
        calls = None
        for line in dump.splitlines():
            if line[:1].isdigit():
                number, *fields = line.split()
                counts = dict(zip(events, map(int, fields), strict=False))
                cost = Cost(*(counts.get(event, 0) for event in ("Ir", "Ge", "sysCount")))
                if calls is None:
                    self.own[function].add(cost)
                    self.lines[function][f"{file}:{number}"].add(cost)
                else:
                    cost.calls, calls = calls, None
                    self.callers[callee][function].add(cost)
            elif line.startswith("calls="):
                calls = int(line.removeprefix("calls=").split()[0])
            elif line.startswith("events:"):
                events = line.split()[1:]
            elif match := NAME_LINE.match(line):
                key, reference, name = match.groups()
                kind = key[-2:] if key.endswith(("fn", "ob")) else "file"
                if name:
                    names[kind, reference] = NAME_SUFFIX.sub("", name)
                if key == "fn":
                    function = names[kind, reference]
                elif key == "cfn":
                    callee = names[kind, reference]
                elif key in ("fl", "fi", "fe"):
                    file = names[kind, reference]

    def by_function(self, metric: str) -> dict[str, float]:
        """Returns each function's own `allocations`, or a field of its own `Cost`."""
        if metric != "allocations":
            return {function: getattr(cost, metric) for function, cost in self.own.items()}
        allocations: dict[str, float] = defaultdict(float)
        for allocator in filter(ALLOCATOR.fullmatch, self.callers):
            for caller, cost in self.callers[allocator].items():
                if not ALLOCATOR.fullmatch(caller):
                    allocations[caller] += cost.calls
        return allocations

    def total(self, metric: str) -> float:
        if metric == "handoffs":
            return sum(self.system_calls[name] for name in HANDOFFS)
        if metric == "system_calls":
            return self.system_calls.total() - self.total("handoffs")
        return sum(self.by_function(metric).values())

    def caller_shares(self, function: str, metric: str) -> dict[str, float]:
        """Returns the part of a function's cost that each caller causes."""
        # Callgrind knows only how often a function is called, not how often each call allocates.
        field = "calls" if metric == "allocations" else metric
        costs = self.callers[function].items()
        weights = {caller: getattr(cost, field) for caller, cost in costs if caller != function}
        total = sum(weights.values())
        return {caller: weight / total for caller, weight in weights.items() if weight}
