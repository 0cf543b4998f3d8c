"""Runs every feature at once under faults, and checks that nothing is lost and nothing grows.

SIGTERM ends the faults early, and goes on to the final checks.
"""

import argparse
import os
import shutil
import signal
import tempfile
import threading
import traceback
from pathlib import Path

from . import operations, streams
from .deployment import Deployment
from .ledger import Cursor, ViolationError, require
from .nemesis import Nemesis
from .queues import Queue
from .regions import Regions
from .sampler import Sampler
from .services import Registry, Tree
from .state import STALL_SECONDS, Soak
from .streams import FranzGo, Reader, TransactionalWriter
from .tables import Table
from .verdict import PASSED, report


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    parser.add_argument("binary")
    parser.add_argument(
        "--seconds",
        type=int,
        default=7200,
        help="how long faults are injected; each occurs at least once",
    )
    parser.add_argument("--seed", type=int, default=1, help="determines the faults")
    parser.add_argument(
        "--retention-seconds",
        type=int,
        default=600,
        help="how long topics keep records; a run needs four such periods",
    )
    parser.add_argument("--memory-mib", type=int, default=256, help="the limit of each node")
    parser.add_argument(
        "--directory",
        type=Path,
        help="a new directory for logs, samples and data; the data is deleted if the run passes",
    )
    return parser.parse_args()


class Clients:
    """The threads of all clients."""

    def __init__(self, soak: Soak, deployment: Deployment) -> None:
        source, spawn = deployment.source, soak.spawn
        ledgers = streams.create_topics(soak, source)
        tables = [Table(soak, source, is_tiered=is_tiered) for is_tiered in (False, True)]
        queue = Queue(soak, "soak", source)
        deployment.create_link()
        queue.start(has_http=True)
        self.regions = Regions(soak, deployment)
        tree = Tree(soak, deployment)
        self.cursors: list[Cursor] = []

        def reader(name: str, *, is_group: bool = False) -> Reader:
            self.cursors.append(Cursor(name, ledgers, may_rewind=is_group))
            return Reader(soak, self.cursors[-1])

        log = deployment.directory / "franz-go.log"
        franz_go = FranzGo(reader("franz-go", is_group=True), source, log)
        spawn("franz-go", franz_go.listen)
        self.writers = [
            spawn("idempotent producer", streams.write_idempotently, soak, source, ledgers),
            spawn("transactional producer", TransactionalWriter(soak, source, ledgers).run),
            spawn("franz-go's producer", franz_go.write),
            *(spawn(f"writer of {table.topic}", table.write) for table in tables),
            spawn("registry", Registry(soak, source).run),
            spawn("znodes", tree.count_up),
            spawn("sessions", tree.cycle_sessions),
            spawn("topic churn", operations.churn_topics, soak, source),
            spawn("reassignments", operations.unbalance, soak, source),
        ]
        self.readers = [
            spawn("franz-go's group", franz_go.wait_until_read),
            spawn("late reader", streams.read_late, reader("the late reader"), source),
            spawn("mirror", streams.read_mirror, reader("the mirror's reader"), deployment.mirror),
            *(spawn(f"reader of {table.topic}", table.read) for table in tables),
            *(spawn(it.topic, it.finish) for it in (queue, self.regions.queue)),
        ]
        for protocol in ("classic", "consumer"):
            group = reader(f"the {protocol} group", is_group=True)
            self.readers.append(spawn(protocol, streams.read_in_group, group, source, protocol))

    def finish(self, soak: Soak, nemesis: Nemesis) -> None:
        """Stops the writers, and requires every reader to read all that was acknowledged."""
        soak.stopping.set()
        self.join(soak, nemesis, self.writers)
        soak.draining.set()
        self.join(soak, nemesis, self.readers)

    def join(self, soak: Soak, nemesis: Nemesis, threads: list[threading.Thread]) -> None:
        deadline = soak.elapsed() + STALL_SECONDS
        while running := [thread.name for thread in threads if thread.is_alive()]:
            unread = {cursor.reader: cursor.unread() for cursor in self.cursors}
            require(soak.elapsed() < deadline, f"{running} do not finish; unread: {unread}")
            nemesis.wait(1)
        nemesis.wait(0)


def exercise(soak: Soak, deployment: Deployment, sampler: Sampler) -> None:
    clients = Clients(soak, deployment)
    soak.spawn("sampler", sampler.run)
    nemesis = Nemesis(soak, deployment, clients.regions)
    nemesis.run()
    sampler.is_under_load = False
    nemesis.kill_all()
    soak.count("faults: kill all")
    clients.finish(soak, nemesis)
    soak.say("every reader has read all acknowledged records")
    clients.regions.verify()
    deployment.verify()
    soak.say("both clusters are healthy, the mirror is equal, and the bucket is intact")
    nemesis.wait(0)


def main() -> bool:
    options = parse_arguments()
    directory = (options.directory or Path(tempfile.mkdtemp(prefix="milena-soak-"))).resolve()
    directory.mkdir(parents=True, exist_ok=options.directory is None)
    # Commands of `milena` must not use the profiles of the person who runs this.
    os.environ.update(HOME=str(directory), XDG_CONFIG_HOME=str(directory))
    soak = Soak(options.seed, options.seconds, options.retention_seconds)
    signal.signal(signal.SIGTERM, lambda *_: soak.interrupted.set())
    soak.say(f"process {os.getpid()} soaks {options.binary} in {directory}, seed {soak.seed}")
    limit_bytes = options.memory_mib << 20
    deployment = Deployment(options.binary, directory, soak.retention_seconds, limit_bytes)
    sampler = Sampler(soak, deployment)
    try:
        deployment.start()
        exercise(soak, deployment, sampler)
        outcome = PASSED
    except ViolationError as violation:
        outcome = str(violation)
    except Exception:
        outcome = traceback.format_exc()
    finally:
        sampler.is_under_load = False
        deployment.remove()
    sampler.record(outcome)
    has_passed = report(directory)
    if has_passed:
        for data in (deployment.bucket.parent, *(it.disk.pool for it in deployment.containers)):
            shutil.rmtree(data)
    print(f"the logs and samples are in {directory}")
    return has_passed


if __name__ == "__main__":
    # A normal exit would wait for clients whose brokers are gone.
    os._exit(0 if main() else 1)
