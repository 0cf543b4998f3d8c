"""Moves a queue and its clients between the two clusters, with the manual's commands.

It has its own link, so that the other clients keep loading the source.
"""

from .deployment import Deployment
from .queues import Queue
from .state import Soak

PREFIX = "roaming"


class Regions:
    def __init__(self, soak: Soak, deployment: Deployment) -> None:
        self.soak, self.home, self.standby = soak, deployment.source, deployment.mirror
        self.queue = Queue(soak, PREFIX, self.home)
        self.standby.insist(f"mirror create {PREFIX}-0 {self.home.origin()} --topics {PREFIX}-.*")
        self.switches = 0
        self.queue.start()

    @property
    def link(self) -> str:
        return f"{PREFIX}-{self.switches}"

    def switch(self) -> None:
        old, new, old_link = self.home, self.standby, self.link
        for cluster in (old, new):
            cluster.wait_until_healthy()
        self.soak.say(f"switch {self.queue.topic} to the {new.name}")
        self.queue.stop()
        new.insist(f"mirror promote {old_link} --yes")
        self.home, self.standby, self.queue.cluster = new, old, new
        self.switches += 1
        self.queue.start()
        old.insist(f"mirror reverse {self.link} {new.origin()} --yes")
        old.insist(f"mirror status {self.link} --wait --timeout 1m")
        new.insist(f"mirror delete {old_link} --yes")

    def verify(self) -> None:
        self.standby.verify_link(self.link, self.home)
