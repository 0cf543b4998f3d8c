"""Measures Milena and Apache ZooKeeper one after the other, with the same client and loads.

Sessions are spread evenly over the servers. CPU time and memory are those of all servers together.
A pause is the time from a fault of the leader to the next acknowledged write.
"""

import argparse
import contextlib
import itertools
import resource
import select
import statistics
import time
from collections.abc import Iterator
from pathlib import Path

from ensemble import Ensemble, argument_parser, port_of, running
from launcher import Node, until
from wire import SEQUENTIAL, Op, Request, Session, create, encode

VALUE = bytes(100)
WRITE = Request(Op.SET_DATA, ("/value", VALUE, -1))
READ = Request(Op.GET_DATA, ("/value", False))
# The size of a response frame with a stat, and with the value too.
RESPONSE_BYTES = {Op.SET_DATA: 88, Op.GET_DATA: 92 + len(VALUE)}
# Pairs of the number of sessions and the requests that each sends at once.
LOADS = [(3, 1), (60, 1), (60, 10)]
WARM_UP_PASSES = 3
# ZooKeeper's listen backlog is 50.
CONCURRENT_HANDSHAKES = 60
CHILDREN = 1000

Results = Iterator[tuple[str, float]]


def cpu_seconds(ensemble: Ensemble) -> float:
    return sum(server.cpu_seconds() for server in ensemble.servers)


def cpu_seconds_without_jit(ensemble: Ensemble) -> float:
    """Leaves out the JVM's compiler threads, which are idle in a server that has run for long."""
    compiling = 0.0
    for server in ensemble.servers:
        for thread in Path(f"/proc/{server.process.pid}/task").iterdir():
            with contextlib.suppress(OSError):
                if "Compiler" in (thread / "comm").read_text():
                    compiling += int((thread / "schedstat").read_text().split()[0]) / 1e9
    return cpu_seconds(ensemble) - compiling


def connect_all(sessions: list[Session], servers: list[Node]) -> list[Session]:
    ports = itertools.cycle(port_of(server) for server in servers)
    for start in range(0, len(sessions), CONCURRENT_HANDSHAKES):
        batch = sessions[start : start + CONCURRENT_HANDSHAKES]
        for session in batch:
            session.begin_handshake(next(ports))
        for session in batch:
            session.finish_handshake()
    return sessions


@contextlib.contextmanager
def open_sessions(ensemble: Ensemble, count: int) -> Iterator[list[Session]]:
    sessions = connect_all([Session(40) for _ in range(count)], ensemble.servers)
    yield sessions
    for session in sessions:
        session.send(Request(Op.CLOSE))
    for session in sessions:
        with session.socket:
            session.receive()


def run_load(sessions: list[Session], request: Request, depth: int, seconds: float) -> list[float]:
    """Returns the latency of each batch. Responses are counted and not parsed, to save time."""
    batch = encode(encode((1, request.op, request))) * depth
    batch_bytes = RESPONSE_BYTES[request.op] * depth
    sockets = {session.socket.fileno(): session.socket for session in sessions}
    missing_bytes = dict.fromkeys(sockets, batch_bytes)
    sent_at, latencies, end = {}, [], time.monotonic() + seconds
    with select.epoll() as poll:
        for descriptor, connection in sockets.items():
            connection.setblocking(True)
            poll.register(descriptor, select.EPOLLIN)
            sent_at[descriptor] = time.monotonic()
            connection.sendall(batch)
        while sent_at:
            ready = poll.poll(30)
            assert ready, "a response is missing, or is an error"
            for descriptor, _ in ready:
                received = len(sockets[descriptor].recv(batch_bytes))
                assert received, "the server closed a connection"
                missing_bytes[descriptor] -= received
                if not missing_bytes[descriptor]:
                    now = time.monotonic()
                    latencies.append(now - sent_at.pop(descriptor))
                    if now < end:
                        missing_bytes[descriptor], sent_at[descriptor] = batch_bytes, now
                        sockets[descriptor].sendall(batch)
    return latencies


def speed(ensemble: Ensemble, arguments: argparse.Namespace) -> Results:
    runs = list(itertools.product((("write", WRITE), ("read", READ)), LOADS))
    warm_up = arguments.warm_up[arguments.server == "apache"]
    for (_, request), (count, depth) in runs * WARM_UP_PASSES:
        with open_sessions(ensemble, count) as sessions:
            run_load(sessions, request, depth, warm_up / len(runs) / WARM_UP_PASSES)
    for (name, request), (count, depth) in runs:
        with open_sessions(ensemble, count) as sessions:
            before = cpu_seconds_without_jit(ensemble)
            latencies = run_load(sessions, request, depth, arguments.seconds)
            requests, load = len(latencies) * depth, f"{name}s, {count} x {depth}"
            yield f"{load}: CPU µs", (cpu_seconds_without_jit(ensemble) - before) / requests * 1e6
        percentiles = statistics.quantiles(latencies, n=100)
        yield f"{load}: p50 ms", percentiles[49] * 1000
        yield f"{load}: p99 ms", percentiles[98] * 1000
        yield f"{load}: per second", requests / arguments.seconds


def settle(ensemble: Ensemble) -> None:
    """Waits until all servers serve, and have finished catching up."""

    def is_idle() -> bool:
        before = cpu_seconds(ensemble)
        time.sleep(0.3)
        return cpu_seconds(ensemble) - before < 0.06

    ensemble.wait_until_serving()
    until("the servers are idle", is_idle)


def fail_over(ensemble: Ensemble, fault: str, others: list[Session]) -> tuple[float, float]:
    """Returns the pause, and the time until the other sessions have resumed too."""
    leader = ensemble.leader()
    survivors = [server for server in ensemble.servers if server is not leader]
    ports = itertools.cycle(port_of(server) for server in survivors)
    writer = Session(40).connect(next(ports), 2)
    start = time.monotonic()
    if fault == "kill":
        leader.kill()
    else:
        leader.freeze()
    while True:
        try:
            assert not writer.call(WRITE).error
            break
        except OSError:
            time.sleep(0.01)
            with contextlib.suppress(OSError):
                writer.connect(next(ports), 2)
    pause = time.monotonic() - start
    connect_all(others, survivors)
    resumed = time.monotonic() - start
    # Beside a frozen server, ZooKeeper may take longer for this than the socket waits.
    with contextlib.suppress(TimeoutError):
        writer.close()
    if fault == "kill":
        leader.start()
    else:
        leader.resume()
    settle(ensemble)
    return pause, resumed


def pauses(ensemble: Ensemble, arguments: argparse.Namespace) -> Results:
    settle(ensemble)
    for fault, trials in (("kill", arguments.kills), ("freeze", arguments.freezes)):
        if seconds := [fail_over(ensemble, fault, [])[0] for _ in range(trials)]:
            yield f"pause after a {fault}: median s", statistics.median(seconds)
            yield f"pause after a {fault}: maximum s", max(seconds)


def scale(ensemble: Ensemble, arguments: argparse.Namespace) -> Results:
    def measure(state: str, sessions: list[Session]) -> Results:
        settle(ensemble)
        yield f"{state}: MiB", sum(server.anonymous_bytes() for server in ensemble.servers) / 2**20
        trials = [fail_over(ensemble, "kill", sessions) for _ in range(arguments.scale_kills)]
        yield f"{state}: pause s", statistics.median(pause for pause, _ in trials)
        if sessions:
            yield f"{state}: all resumed s", statistics.median(resumed for _, resumed in trials)

    for count in [0, *arguments.sessions]:
        with open_sessions(ensemble, count) as sessions:
            yield from measure(f"{count:,} sessions", sessions)
    for start, count in itertools.pairwise([0, *arguments.znodes]):
        with open_sessions(ensemble, 1) as (session,):
            add_znodes(session, range(start // CHILDREN, count // CHILDREN))
            assert session.call(Request(Op.COUNT_DESCENDANTS, ("/",))).body > count
        yield from measure(f"{count:,} znodes", [])


def add_znodes(session: Session, parents: range) -> None:
    child = Request(Op.CREATE, create("/parent/child-", VALUE, SEQUENTIAL).fields)
    multi = Request(Op.MULTI, [create("/parent"), *[child] * CHILDREN])
    frame = encode(encode((1, multi.op, multi)))
    for parent in parents:
        session.socket.sendall(frame.replace(b"parent", b"%06d" % parent))
        session.frame()


def main() -> None:
    parts = {"speed": speed, "pauses": pauses, "scale": scale}
    parser = argument_parser(__doc__)
    parser.set_defaults(server=None)
    parser.add_argument("parts", nargs="+", choices=parts)
    parser.add_argument(
        "--warm-up", type=float, nargs=2, default=[3, 100], help="seconds for Milena and ZooKeeper"
    )
    parser.add_argument("--seconds", type=float, default=3, help="of each load")
    parser.add_argument("--kills", type=int, default=7)
    parser.add_argument("--freezes", type=int, default=3)
    parser.add_argument("--scale-kills", type=int, default=3)
    parser.add_argument("--sessions", type=int, nargs="*", default=[1_000, 10_000])
    parser.add_argument("--znodes", type=int, nargs="*", default=[100_000, 1_000_000])
    arguments = parser.parse_args()
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    servers = [arguments.server] if arguments.server else ["milena", "apache"]
    for arguments.server in servers:
        with running(arguments) as ensemble:
            with open_sessions(ensemble, 1) as (session,):
                session.call(create("/value", VALUE))
            settle(ensemble)
            for part in arguments.parts:
                for name, value in parts[part](ensemble, arguments):
                    print(f"{arguments.server}: {name}: {value:.3f}", flush=True)


if __name__ == "__main__":
    main()
