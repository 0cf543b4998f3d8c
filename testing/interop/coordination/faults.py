"""Kills, freezes and isolates servers under compare-and-set, lock and watch clients."""

import argparse
import contextlib
import itertools
import random
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from checkers import INITIAL_VALUE, Access, History, Tenure, WatchedRead, anomalies, planted_bugs
from ensemble import Ensemble, argument_parser, check, running, until
from wire import BAD_VERSION, EPHEMERAL, ExpiredError, Long, Op, Request, Response, Session, create

REGISTER, LOCK = "/register", "/lock"
SESSION_TIMEOUT = 10
# Some faults outlast the session timeout, so that a deposed leader could keep a session alive.
FAULT_SECONDS = [0.2, 0.5, 1, 3, SESSION_TIMEOUT + 2]


class Client:
    """A session that moves to the next server after a failure, and restores its data watch."""

    def __init__(self, ports: list[int], history: History, pause: float) -> None:
        self.pause = pause
        self.ports, self.history = itertools.cycle(random.sample(ports, len(ports))), history
        self.session, self.is_connected = Session(SESSION_TIMEOUT), False
        self.watches: list[str] = []

    def call(self, request: Request) -> Response:
        session = self.session
        try:
            if not self.is_connected:
                session.connect(next(self.ports), SESSION_TIMEOUT / 5)
                if self.watches and not session.events:
                    session.call(
                        Request(Op.SET_WATCHES2, (Long(session.zxid), self.watches, [], [], [], []))
                    )
            self.is_connected = False
            response = session.call(request)
            self.is_connected = True
        except ExpiredError:
            self.history.expired.append(session.id)
            self.abandon_session()
            raise ConnectionError from None
        self.history.zxids.setdefault(session.id, []).append(response.zxid)
        return response

    def abandon_session(self) -> None:
        self.session.socket.close()
        self.session, self.is_connected, self.watches = Session(SESSION_TIMEOUT), False, []


def compare_and_set(client: Client) -> None:
    record, invoked = client.history.accesses.append, time.monotonic()
    client.call(Request(Op.SYNC, (REGISTER,)))
    value, stat = client.call(Request(Op.GET_DATA, (REGISTER, False))).body
    record(Access("read", stat.version, value, invoked, time.monotonic()))
    value, invoked = random.randbytes(12), time.monotonic()
    try:
        error = client.call(Request(Op.SET_DATA, (REGISTER, value, stat.version))).error
    except OSError:
        record(Access("unknown", stat.version + 1, value, invoked, time.monotonic()))
        raise
    assert error in (0, BAD_VERSION), error
    record(
        Access(
            "rejected" if error else "written", stat.version + 1, value, invoked, time.monotonic()
        )
    )


def hold_lock(client: Client) -> None:
    """Holds the lock for a moment. Sometimes it goes silent instead of releasing it."""
    session = client.session
    client.call(create(LOCK, flags=EPHEMERAL))
    stat = client.call(Request(Op.EXISTS, (LOCK, False))).body
    if not stat or stat.owner != session.id:
        return
    start = time.monotonic()
    while client.session is session and time.monotonic() < start + 0.3:
        with contextlib.suppress(OSError):
            client.call(Request(Op.PING))
        time.sleep(client.pause)
    end = session.renewed_at + session.timeout
    if client.session is not session or random.random() < 0.02:
        client.history.tenures.append(Tenure(stat.czxid, start, end))
        client.abandon_session()
        return
    client.history.tenures.append(Tenure(stat.czxid, start, min(end, time.monotonic())))
    # Closing cannot delete the znode of the next holder, and is safe to repeat.
    for port in itertools.islice(client.ports, 6):
        with contextlib.suppress(OSError, ExpiredError):
            session.connect(port, SESSION_TIMEOUT / 5).close()
            break
    client.abandon_session()


def watch(client: Client) -> None:
    """Reads until a version appears that is newer than the watch, which must have fired by then."""
    session = client.session
    client.watches = []
    watched = client.call(Request(Op.GET_DATA, (REGISTER, True))).body[1].version
    client.watches, session.events = [REGISTER], []
    while client.session is session and not session.events and not FINISHED.wait(client.pause):
        with contextlib.suppress(OSError):
            version = client.call(Request(Op.EXISTS, (REGISTER, False))).body.version
            client.history.watched_reads.append(WatchedRead(watched, version, bool(session.events)))


FINISHED = threading.Event()


def repeat(step: Callable[[Client], None], client: Client) -> None:
    while not FINISHED.wait(random.uniform(0, client.pause)):
        with contextlib.suppress(OSError):
            step(client)


def inject(ensemble: Ensemble, kind: str, chance: random.Random) -> None:
    server = ensemble.leader() if chance.random() < 0.7 else chance.choice(ensemble.servers)
    seconds = chance.choices(FAULT_SECONDS, [3, 3, 3, 2, 1])[0]
    if kind == "kill":
        server.kill()
        time.sleep(min(seconds, 1))
        server.start()
    elif kind == "freeze":
        server.freeze()
        time.sleep(seconds)
        server.resume()
    else:
        ensemble.isolated = server
        time.sleep(seconds)
        ensemble.isolated = None
    ensemble.wait_until_serving()


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--faults", type=int, default=30)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--clusters", type=int, default=1, help="share the faults, side by side")
    parser.add_argument("--pause", type=float, default=0.05, help="between requests, in seconds")
    arguments = parser.parse_args()
    if arguments.clusters > 1:
        run_side_by_side(arguments)
    else:
        run_cluster(arguments)


def run_side_by_side(arguments: argparse.Namespace) -> None:
    """Runs this program once for each cluster, with consecutive seeds."""
    faults = -(-arguments.faults // arguments.clusters)
    command = [sys.executable, *sys.argv, "--clusters=1", f"--faults={faults}"]
    seeds = range(arguments.seed, arguments.seed + arguments.clusters)
    runs = {seed: subprocess.Popen([*command, f"--seed={seed}"]) for seed in seeds}
    failed = [seed for seed, run in runs.items() if run.wait()]
    check(f"no seed has failed in {faults * len(seeds)} faults", [], failed)


def run_cluster(arguments: argparse.Namespace) -> None:
    unnoticed = [name for name, it in planted_bugs().items() if name not in "".join(anomalies(it))]
    check("the checkers find planted anomalies", [], unnoticed)

    history, chance = History(), random.Random(arguments.seed)
    kinds = ["kill", "freeze", *(["isolate"] if arguments.server == "milena" else [])]
    faults = chance.choices(kinds, k=arguments.faults)
    steps = [*[compare_and_set] * 3, *[hold_lock] * 2, *[watch] * 2]
    with running(arguments, has_relays=True) as ensemble, ThreadPoolExecutor(len(steps)) as pool:
        ports = [server.port for server in ensemble.servers]
        session = Session(SESSION_TIMEOUT).connect(ports[0])
        session.call(create(REGISTER, INITIAL_VALUE))
        session.close()
        clients = [
            pool.submit(repeat, step, Client(ports, history, arguments.pause)) for step in steps
        ]
        try:
            for kind in faults:
                inject(ensemble, kind, chance)
                wait_for_writes(history)
        finally:
            FINISHED.set()
        for client in clients:
            client.result()
        counts = Counter(access.outcome for access in history.accesses)
        print(
            f"seed {arguments.seed}: faults: {dict(Counter(faults))}; accesses: {dict(counts)}; "
            f"{len(history.tenures)} tenures, {len(history.watched_reads)} watched reads"
        )
        check(
            "every kind of client made progress",
            True,
            bool(history.tenures and history.watched_reads),
        )
        check("partitions stalled connections", "isolate" in faults, ensemble.has_stalled)
        check("the history has no anomalies", [], list(itertools.islice(anomalies(history), 10)))


def wait_for_writes(history: History) -> None:
    start = len(history.accesses)
    until(
        "writes succeed",
        lambda: sum(it.outcome == "written" for it in history.accesses[start:]) > 3,
    )


if __name__ == "__main__":
    main()
