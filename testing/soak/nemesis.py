"""Injects one fault after the other, in an order that the seed determines.

Restarts hide leaks. So one node is killed only during the warm-up and after the last sample, and
the mirror only in the first third of the run. The first round has every fault,
however long it takes.
"""

import faulthandler
import os
import time
from collections import Counter
from collections.abc import Callable, Iterable
from pathlib import Path

from launcher import Process

from .containers import HUB
from .deployment import Deployment, Node
from .ledger import ViolationError, require
from .power import PowerCuts
from .regions import Regions
from .state import STALL_SECONDS, Soak
from .verdict import WARM_UP_RETENTIONS

FAULT_SECONDS, REST_SECONDS = (2, 12), (10, 30)
# In a shorter run than this, faults and rests are shorter too.
FULL_RUN_SECONDS = 2400
SYNC_CALLS, SYNC_DELAYS_MS = "fsync,fdatasync,syncfs", (100, 700, 2000)
# Until a restart, each relapse doubles the minute for which a degraded disk stays demoted.
MAX_DEGRADATIONS = 2


class Nemesis:
    def __init__(self, soak: Soak, deployment: Deployment, regions: Regions) -> None:
        self.soak, self.deployment, self.random = soak, deployment, soak.random("nemesis")
        self.sources, [self.mirror] = deployment.source.nodes, deployment.mirror.nodes
        self.spared = self.random.choice(self.sources)
        self.regions, self.power = regions, PowerCuts(soak, deployment.source, self.wait, self.hold)
        self.scale = min(soak.seconds / FULL_RUN_SECONDS, 1)
        self.is_first_round = True
        self.degradations_by_pid: Counter[int] = Counter()

    def run(self) -> None:
        self.soak.say(f"{self.spared.name} is not restarted after the warm-up")
        for name in self.faults():
            self.soak.count(f"faults: {name}", 0)
        deck: list[str] = []
        while True:
            self.wait(self.random.uniform(*REST_SECONDS) * self.scale)
            is_over = self.soak.elapsed() >= self.soak.seconds and not self.is_first_round
            if is_over or self.soak.interrupted.is_set():
                return
            faults = self.faults()
            deck = [name for name in deck if name in faults]
            deck = deck or self.random.sample(list(faults), len(faults))
            name = deck.pop()
            faults[name]()
            self.soak.count(f"faults: {name}")
            self.is_first_round &= bool(deck)

    def faults(self) -> dict[str, Callable[[], None]]:
        """Returns the faults that are allowed at this time, with their victims chosen."""
        is_warming_up = self.soak.elapsed() < self.soak.retention_seconds * WARM_UP_RETENTIONS
        is_warming_up |= self.is_first_round
        mortal = [node for node in self.sources if is_warming_up or node is not self.spared]
        victim = self.random.choice(mortal)
        one, other, third = self.random.sample(self.sources, 3)
        faults: dict[str, Callable[[], None]] = {
            "kill": lambda: self.kill([victim]),
            "kill two": lambda: self.kill(mortal[-2:]),
            "stop": lambda: self.stop(victim),
            "pause": lambda: self.pause(one.name, one),
            "cut one link": lambda: self.cut(one, [other]),
            "cut from peers": lambda: self.cut(one, [other, third]),
            "isolate": lambda: self.cut(one, [other, third, self.mirror], from_hub=True),
            "kill MinIO": self.kill_store,
            "pause MinIO": lambda: self.pause("MinIO", self.deployment.store),
            "pause the mirror": lambda: self.pause(self.mirror.name, self.mirror),
            "cut the mirror": lambda: self.cut(self.mirror, self.sources),
            "pause a disk": lambda: self.pause_disk(self.choose_disk(one)),
            "slow a disk": lambda: self.slow_disk(self.choose_disk(one)),
            "fill a disk": lambda: self.fill_disk(one),
            "power cut": lambda: self.power.cut([victim]),
            "power cut of two": lambda: self.power.cut(mortal[-2:]),
            # Each round goes there and back, with other faults in between.
            "switch regions (a)": self.regions.switch,
            "switch regions (b)": self.regions.switch,
        }
        if is_warming_up:
            faults["kill all"] = self.kill_all
            faults["power cut of three"] = lambda: self.power.cut(self.sources)
        if is_warming_up or self.soak.elapsed() < self.soak.seconds / 3:
            faults["kill the mirror"] = lambda: self.kill([self.mirror])
            faults["stop the mirror"] = lambda: self.stop(self.mirror)
        return faults

    def wait(self, seconds: float) -> None:
        """Lets time pass, and raises the first failure of a node or a client."""
        deadline = time.monotonic() + seconds
        while True:
            for node in self.deployment.nodes:
                node.check_alive()
            if self.soak.failures:
                raise ViolationError(self.soak.failures[0])
            stalled = [] if self.soak.stopping.is_set() else self.soak.stalled()
            if stalled:
                # The stacks tell a client that retries from one that hangs in its library.
                faulthandler.dump_traceback()
                raise ViolationError(f"no progress for {STALL_SECONDS} s: {', '.join(stalled)}")
            if time.monotonic() >= deadline:
                return
            time.sleep(0.5)

    def wait_until(self, what: str, holds: Callable[[], bool]) -> None:
        deadline = self.soak.elapsed() + STALL_SECONDS
        while not holds():
            require(self.soak.elapsed() < deadline, f"timed out waiting until {what}")
            self.wait(0.5)

    def hold(self, fault: str, factor: int = 1) -> None:
        seconds = factor * max(self.random.uniform(*FAULT_SECONDS) * self.scale, FAULT_SECONDS[0])
        self.soak.say(f"{fault} for {seconds:.0f} s, at {time.strftime('%T', time.gmtime())} UTC")
        self.wait(seconds)

    def kill(self, nodes: list[Node]) -> None:
        for node in nodes:
            node.kill()
        self.hold(f"kill {names(nodes)}")
        for node in nodes:
            node.start()

    def kill_all(self) -> None:
        self.kill(self.deployment.nodes)

    def stop(self, node: Node) -> None:
        node.stop()
        self.hold(f"stop {node.name}")
        node.start()

    def pause(self, name: str, server: Process) -> None:
        server.freeze()
        self.hold(f"pause {name}")
        server.resume()

    def choose_disk(self, node: Node) -> Node:
        """Returns another node if this one would stay unhealthy for longer than a stall."""
        counts = self.degradations_by_pid
        if counts[node.process.pid] >= MAX_DEGRADATIONS:
            node = min(self.sources, key=lambda it: counts[it.process.pid])
        counts[node.process.pid] += 1
        return node

    def pause_disk(self, node: Node) -> None:
        with node.container.disk.paused():
            self.hold(f"pause the disk of {node.name}")

    def slow_disk(self, node: Node) -> None:
        pid, delay_ms = node.process.pid, self.random.choice(SYNC_DELAYS_MS)
        delay = [f"--trace={SYNC_CALLS}", f"--inject={SYNC_CALLS}:delay_enter={delay_ms}ms"]
        tracer = Process(["strace", "-qqf", "-o", os.devnull, *delay, f"--attach={pid}"], node.log)
        try:
            status = Path(f"/proc/{pid}/status")
            self.wait_until("strace attaches", lambda: "TracerPid:\t0" not in status.read_text())
            # A slow disk is degraded only after 10 s.
            self.hold(f"delay the syncs of {node.name} by {delay_ms} ms", factor=2)
        finally:
            tracer.kill()

    def fill_disk(self, node: Node) -> None:
        """Another program takes all free space, and returns it. The node's files are untouched."""
        self.deployment.source.wait_until_healthy()
        logged = node.log.stat().st_size
        # Otherwise the filler also takes the reserves as the node releases them.
        node.freeze()
        node.container.disk.fill()
        node.resume()
        self.wait_until(
            f"{node.name} reports its full disk",
            lambda: b"a disk is full" in node.log.read_bytes()[logged:],
        )
        self.hold(f"fill the disk of {node.name}")
        node.container.disk.free()

    def kill_store(self) -> None:
        self.deployment.store.kill()
        self.hold("kill MinIO")
        self.deployment.store.start()

    def cut(self, node: Node, peers: list[Node], *, from_hub: bool = False) -> None:
        for peer in peers:
            node.container.drop_packets_to(peer.address)
            peer.container.drop_packets_to(node.address)
        if from_hub:
            node.container.drop_packets_to(HUB)
        self.hold(f"cut {node.name} from {'everything' if from_hub else names(peers)}")
        for member in (node, *peers):
            member.container.reconnect()


def names(nodes: Iterable[Node]) -> str:
    return ", ".join(node.name for node in nodes)
