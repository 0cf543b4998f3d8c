"""Measures Milena and Apache ZooKeeper one after the other, with the same client and load.

CPU is that of all server processes per request, with 16 sessions that each keep 8 requests in
flight. Latency is that of one session at the leader that sends one request at a time. A pause is
the time from a fault of the leader to the next acknowledged write.
"""

import argparse
import contextlib
import itertools
import resource
import statistics
import threading
import time
from collections.abc import Callable, Iterator

import psutil

from ensemble import Ensemble, argument_parser, running
from wire import Op, Request, Session, create

SESSIONS, IN_FLIGHT = 16, 8
VALUE = bytes(100)
WRITE = Request(Op.SET_DATA, ("/value", VALUE, -1))
READ = Request(Op.GET_DATA, ("/value", False))


def processes(ensemble: Ensemble) -> list[psutil.Process]:
    return [psutil.Process(server.process.pid) for server in ensemble.servers]


@contextlib.contextmanager
def sessions(ensemble: Ensemble, count: int) -> Iterator[list[Session]]:
    servers = itertools.islice(itertools.cycle(ensemble.servers), count)
    opened = [Session(40).connect(server.port) for server in servers]
    yield opened
    for session in opened:
        session.close()


def pipeline(ensemble: Ensemble, requests: Iterator[Request]) -> None:
    with sessions(ensemble, SESSIONS) as opened:
        for session in itertools.cycle(opened):
            while session.pending:
                assert not session.receive().error
            batch = list(itertools.islice(requests, IN_FLIGHT))
            session.send(*batch)
            if not batch and not any(each.pending for each in opened):
                break


def cpu_microseconds(ensemble: Ensemble, request: Request, count: int) -> float:
    def used() -> float:
        return float(sum(sum(process.cpu_times()[:2]) for process in processes(ensemble)))

    before = used()
    pipeline(ensemble, itertools.repeat(request, count))
    return (used() - before) / count * 1e6


def p99_milliseconds(ensemble: Ensemble, request: Request) -> float:
    session, samples = Session(40).connect(ensemble.leader().port), []
    for _ in range(2000):
        start = time.monotonic()
        assert not session.call(request).error
        samples.append(time.monotonic() - start)
    session.close()
    return statistics.quantiles(samples, n=100)[98] * 1000


def pause_seconds(ensemble: Ensemble, is_kill: bool) -> float:
    """The client tries the surviving servers in turn, and gives each half a second."""
    leader = ensemble.leader()
    ports = itertools.cycle(server.port for server in ensemble.servers if server is not leader)
    session = Session(40).connect(next(ports), 0.5)
    session.call(READ)
    start = time.monotonic()
    leader.kill() if is_kill else leader.freeze()
    while True:
        try:
            assert not session.call(WRITE).error
            break
        except OSError:
            time.sleep(0.01)
            with contextlib.suppress(OSError):
                session.connect(next(ports), 0.5)
    seconds = time.monotonic() - start
    session.socket.close()
    leader.start() if is_kill else leader.resume()
    ensemble.wait_until_serving()
    return seconds


@contextlib.contextmanager
def idle_sessions(ensemble: Ensemble, count: int) -> Iterator[None]:
    """Keeps sessions alive, and moves them to another server when their connection fails."""
    ports = itertools.cycle(server.port for server in ensemble.servers)
    opened: list[Session] = []
    finished = threading.Event()

    def keep_alive() -> None:
        while not finished.wait(5):
            for session in opened.copy():
                try:
                    session.call(Request(Op.PING))
                except OSError:
                    with contextlib.suppress(OSError):
                        session.connect(next(ports), 5)

    pinger = threading.Thread(target=keep_alive, daemon=True)
    pinger.start()
    for port in itertools.islice(ports, count):
        opened.append(Session(40).connect(port))
    yield
    finished.set()
    pinger.join()


def measure(arguments: argparse.Namespace) -> Iterator[tuple[str, float]]:
    def median(trial: Callable[[], float]) -> float:
        return statistics.median(trial() for _ in range(arguments.trials))

    with running(arguments) as ensemble:

        def memory_and_failover(state: str) -> Iterator[tuple[str, float]]:
            resident = sum(process.memory_info().rss for process in processes(ensemble))
            yield f"Memory of all servers with {state}, MiB", resident / 2**20
            yield f"Pause after a kill with {state}, s", pause_seconds(ensemble, True)

        pipeline(ensemble, iter([create("/value", VALUE)]))
        for name, request in (("write", WRITE), ("read", READ)):
            pipeline(ensemble, itertools.repeat(request, arguments.warm_up))
            yield f"CPU per {name}, µs", cpu_microseconds(ensemble, request, arguments.requests)
            yield f"p99 of a {name}, ms", p99_milliseconds(ensemble, request)
        yield "Median pause after a kill, s", median(lambda: pause_seconds(ensemble, True))
        yield "Median pause after a freeze, s", median(lambda: pause_seconds(ensemble, False))
        for count in arguments.sessions:
            with idle_sessions(ensemble, count):
                yield from memory_and_failover(f"{count:,} sessions")
        pipeline(ensemble, (create(f"/{parent}") for parent in range(1000)))
        for start, count in itertools.pairwise([0, *arguments.znodes]):
            pipeline(ensemble, (create(f"/{n % 1000}/{n}", VALUE) for n in range(start, count)))
            yield from memory_and_failover(f"{count:,} znodes")


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--warm-up", type=int, default=300_000, help="requests of each kind")
    parser.add_argument("--requests", type=int, default=200_000)
    parser.add_argument("--trials", type=int, default=7)
    parser.add_argument("--sessions", type=int, nargs="*", default=[1_000, 10_000])
    parser.add_argument("--znodes", type=int, nargs="*", default=[100_000, 1_000_000])
    arguments = parser.parse_args()
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    for arguments.server in ("milena", "apache"):
        for name, value in measure(arguments):
            print(f"{arguments.server}: {name}: {value:.2f}", flush=True)


if __name__ == "__main__":
    main()
