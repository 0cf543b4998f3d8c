"""Injects one fault after the other, in an order that the seed determines.

Restarts hide leaks. So one node is killed only during the warm-up and after the last sample, and
the mirror only in the first third of the run.
"""

import faulthandler
import time
from collections.abc import Callable, Iterable

from launcher import Process

from .containers import HUB
from .deployment import Deployment, Node
from .ledger import ViolationError
from .state import STALL_SECONDS, Soak
from .verdict import WARM_UP_RETENTIONS

FAULT_SECONDS, REST_SECONDS = (2, 12), (10, 30)


class Nemesis:
    def __init__(self, soak: Soak, deployment: Deployment) -> None:
        self.soak, self.deployment, self.random = soak, deployment, soak.random("nemesis")
        self.sources, [self.mirror] = deployment.source.nodes, deployment.mirror.nodes
        self.spared = self.random.choice(self.sources)

    def run(self) -> None:
        self.soak.say(f"{self.spared.name} is not restarted after the warm-up")
        deck: list[str] = []
        while True:
            self.wait(self.random.uniform(*REST_SECONDS))
            if self.soak.elapsed() >= self.soak.seconds:
                return
            faults = self.faults()
            deck = [name for name in deck if name in faults]
            deck = deck or self.random.sample(list(faults), len(faults))
            name = deck.pop()
            faults[name]()
            self.soak.count(f"faults: {name}")

    def faults(self) -> dict[str, Callable[[], None]]:
        """Returns the faults that are allowed at this time, with their victims chosen."""
        is_warming_up = self.soak.elapsed() < self.soak.retention_seconds * WARM_UP_RETENTIONS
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
        }
        if is_warming_up:
            faults["kill all"] = self.kill_all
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

    def hold(self, fault: str) -> None:
        seconds = self.random.uniform(*FAULT_SECONDS)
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
