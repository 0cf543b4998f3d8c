"""Sends the same random requests to Milena and Apache ZooKeeper, and compares responses and events.

Times are ignored. Zxids and session ids are replaced by the order in which they first appear.
"""

import argparse
import random
import sys
from typing import Any

from ensemble import argument_parser, port_of, running
from wire import OPEN_ACL, Acl, Long, Op, Request, Session, Stat

SESSIONS = 3
ANN = "ann:secret"
ACLS: list[list[Acl]] = [
    [(1, "world", "anyone")],
    [(30, "world", "anyone")],
    [(19, "world", "anyone"), (31, "auth", "")],
    [(31, "auth", "")],
    [(31, "ip", "127.0.0.0/8")],
    [(31, "ip", "192.0.2.1"), (17, "world", "anyone")],
    [(31, "digest", "bob:aGFzaA=="), (1, "world", "anyone"), (1, "world", "anyone")],
    [(31, "world", "someone")],
    [(31, "unknown", "x")],
    [],
]


class Generator:
    """Makes requests for a few paths, so that most of them meet existing znodes."""

    def __init__(self, seed: int, root: str) -> None:
        self.random, self.root = random.Random(seed), root

    def path(self) -> str:
        names = self.random.choices("ab", k=self.random.choice([0, 1, 1, 1, 2, 2, 3]))
        oddity = self.random.choices(["", "/", "/.", "/a0000000001"], [40, 1, 1, 1])[0]
        return "/".join([self.root, *names]) + oddity

    def child_path(self) -> str:
        """Returns any path but the root, which the sequence must not delete or restrict."""
        while (path := self.path()) == self.root:
            pass
        return path

    def acl(self) -> list[Acl]:
        return self.random.choice(ACLS) if self.random.random() < 0.15 else OPEN_ACL

    def data(self) -> bytes | None:
        return self.random.choice([None, b"", b"x", b"yz"])

    def version(self) -> int:
        return self.random.choice([-1, -1, -1, 0, 1])

    def create(self) -> Request:
        fields = (self.child_path(), self.data(), self.acl())
        plain = Request(
            self.random.choice([Op.CREATE, Op.CREATE2]),
            (*fields, self.random.choice([0, 0, 0, 1, 1, 2, 3])),
        )
        container = Request(Op.CREATE_CONTAINER, (*fields, 4))
        ttl = Request(Op.CREATE_TTL, (*fields, self.random.choice([5, 6]), Long(10**8)))
        return self.random.choices([plain, container, ttl], [10, 1, 1])[0]

    def write(self) -> Request:
        delete = Request(Op.DELETE, (self.child_path(), self.version()))
        set_data = Request(Op.SET_DATA, (self.path(), self.data(), self.version()))
        return self.random.choice([self.create(), self.create(), delete, delete, set_data])

    def read(self, *ops: Op) -> Request:
        return Request(self.random.choice(ops), (self.path(), self.random.random() < 0.6))

    def request(self) -> Request:
        choose, count = self.random.choice, self.random.randrange(4)
        check = Request(Op.CHECK, (self.path(), self.version()))
        watch_kind = (self.path(), self.random.randint(1, 5))
        watches = [[self.path() for _ in range(self.random.randrange(2))] for _ in range(5)]
        weighted = [
            (35, self.write()),
            (25, self.read(Op.EXISTS, Op.GET_DATA, Op.GET_CHILDREN, Op.GET_CHILDREN2)),
            (
                8,
                Request(
                    Op.MULTI, [choose([self.write(), self.write(), check]) for _ in range(count)]
                ),
            ),
            (
                2,
                Request(
                    Op.MULTI_READ, [self.read(Op.GET_DATA, Op.GET_CHILDREN) for _ in range(count)]
                ),
            ),
            (
                3,
                Request(Op.SET_ACL, (self.child_path(), choose([OPEN_ACL, *ACLS]), self.version())),
            ),
            (
                7,
                Request(
                    choose([Op.GET_ACL, Op.GET_EPHEMERALS, Op.COUNT_DESCENDANTS, Op.SYNC]),
                    (self.path(),),
                ),
            ),
            (3, Request(Op.ADD_WATCH, (self.path(), choose([0, 1])))),
            (4, Request(choose([Op.CHECK_WATCHES, Op.REMOVE_WATCHES]), watch_kind)),
            (2, choose([Request(Op.AUTH, (0, "digest", ANN)), Request(Op.WHO_AM_I)])),
            (1, Request(Op.SET_WATCHES2, (self.random.randrange(10), *watches))),
            (1, Request(Op.CLOSE)),
        ]
        weights, requests = zip(*weighted, strict=True)
        request: Request = self.random.choices(requests, weights)[0]
        return request


class Subject:
    """The sessions with one implementation."""

    def __init__(self, ports: list[int], root: str) -> None:
        self.ports = [ports[index % len(ports)] for index in range(SESSIONS)]
        self.sessions = [Session(40).connect(port) for port in self.ports]
        self.labels: dict[tuple[str, int], int] = {}
        self.zxids = [self.sessions[0].call(Request(Op.CREATE, (root, b"", OPEN_ACL, 0))).zxid]

    def normalized(self, value: Any) -> Any:
        def label(kind: str, number: int) -> int:
            return number and self.labels.setdefault((kind, number), len(self.labels) + 1)

        if isinstance(value, Stat):
            zxids = {
                name: label("zxid", getattr(value, name)) for name in ("czxid", "mzxid", "pzxid")
            }
            return value._replace(ctime=0, mtime=0, owner=label("session", value.owner), **zxids)
        return (
            [self.normalized(item) for item in value] if isinstance(value, list | tuple) else value
        )

    def step(self, index: int, request: Request) -> dict[str, Any]:
        session = self.sessions[index]
        if request.op == Op.SET_WATCHES2:
            # Reconnects, and claims to have missed some of the last steps.
            session.connect(self.ports[index])
            missed, *watches = request.fields
            request = Request(request.op, (Long(self.zxids[-missed - 1 :][0]), *watches))
        response = session.call(request)
        events_before_response = len(session.events)
        if request.op == Op.CLOSE:
            session.socket.close()
            self.sessions[index] = Session(40).connect(self.ports[index])
            # The events of a closing session are of no use to it.
            events_before_response = 0
        # A follower may respond to a read of another znode before it has the events of this step.
        for each in self.sessions:
            each.call(Request(Op.SYNC, ("/",)))
        self.zxids.append(
            max(each.call(Request(Op.EXISTS, ("/", False))).zxid for each in self.sessions)
        )
        events = [each.events for each in self.sessions]
        for each in self.sessions:
            each.events = []
        return {
            "error": response.error,
            "body": self.normalized(response.body),
            # The ephemeral znodes of a session are deleted in no defined order.
            "events": list(map(sorted, events)) if request.op == Op.CLOSE else events,
            "events before the response": events_before_response,
        }


def compare(seed: int, steps: int, ports: list[list[int]]) -> bool:
    root = f"/{seed}"
    generator = Generator(seed, root)
    history: list[str] = []
    milena, apache = (Subject(each, root) for each in ports)
    is_equal = True
    while is_equal and len(history) < steps:
        index, request = generator.random.randrange(SESSIONS), generator.request()
        actual, expected = milena.step(index, request), apache.step(index, request)
        history.append(f"session {index}: {request.op.name} {request.fields}: {expected['error']}")
        is_equal = actual == expected
    if not is_equal:
        print(
            *history,
            f"seed {seed}",
            f"apache: {expected}",
            f"milena: {actual}",
            sep="\n",
            file=sys.stderr,
        )
    for session in milena.sessions + apache.sessions:
        session.close()
    return is_equal


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--sequences", type=int, default=100)
    parser.add_argument("--steps", type=int, default=150)
    arguments = parser.parse_args()
    oracle = argparse.Namespace(
        binary=None, server="apache", nodes=1, class_path=arguments.class_path
    )
    with running(arguments) as milena, running(oracle) as apache:
        ports = [[port_of(server) for server in each.servers] for each in (milena, apache)]
        seeds = range(arguments.seed, arguments.seed + arguments.sequences)
        differing = [seed for seed in seeds if not compare(seed, arguments.steps, ports)]
    if differing:
        sys.exit(f"failed: the servers differ with the seeds {differing}")
    print(f"ok: {len(seeds)} sequences of {arguments.steps} requests have the same results")


if __name__ == "__main__":
    main()
