"""Has Apache Kafka lose, replace or withhold records, and follows the link's advice."""

import json
import re
import subprocess

from launcher import check, scratch_directory, until

from .brokers import Milena
from .protocol import encode_v1_message
from .shapes import plant_logs
from .source import LINK, LINK_USER, Source, argument_parser, check_password_is_not_stored, verify

BYSTANDER = "bystander"
TOPICS = ["deleted", "recreated", "overtaken", "revoked", BYSTANDER]
SMALL_BATCHES = {"batch.num.messages": 10}


class BadDays:
    def __init__(self, source: Source, destination: Milena) -> None:
        self.source, self.destination = source, destination

    def start(self) -> None:
        self.source.open()
        old_log = b"".join(encode_v1_message(b"old", offset) for offset in range(5))
        plant_logs(self.source, {"old-format": {0: old_log}}, {})
        for topic in TOPICS:
            self.source.create_topic(topic)
        self.source.create_topic("diverged", replicas=[[2, 1]])
        for topic in [*TOPICS, "diverged"]:
            self.write(topic, "first")
        self.destination.start()
        options = f"{self.source.link_options(self.destination)} --local-setting retention.ms"
        self.creation = self.destination.run(f"mirror create {LINK} {options}")
        for topic in [*TOPICS, "diverged"]:
            self.wait_until_equal(topic)

    def write(self, topic: str, prefix: str, count: int = 100) -> None:
        self.source.write(topic, (f"{prefix}-{number}" for number in range(count)), SMALL_BATCHES)

    def wait_until_equal(self, topic: str) -> None:
        until(
            f"{topic} equals its source",
            lambda: self.source.read_log(topic) == self.destination.read_log(topic),
            pause=0.3,
        )
        print(f"ok: {topic} equals its source", flush=True)

    def wait_for_stop(self, topic: str, reason: str, advice: str) -> None:
        status = f"mirror status {LINK} --topic {topic}"

        def is_stopped() -> bool:
            report = self.destination.attempt(f"{status} --partitions --json").stdout
            return reason in re.findall(r'"reason": ?"(\w+)"', report)

        until(f"{topic} stops with {reason}", is_stopped, pause=0.3)
        words = " ".join(self.destination.attempt(status).stdout.split())
        check(f"{topic} stops with {reason}, and status says what helps", True, advice in words)
        self.write(BYSTANDER, reason)
        self.wait_until_equal(BYSTANDER)

    def old_format(self) -> None:
        report = self.creation + self.destination.attempt(f"mirror status {LINK}").stdout
        check("records of format v1 are reported", True, "v0 or v1" in report)
        self.source.run("topic trim old-format --all --yes")
        self.write("old-format", "new")
        self.wait_until_equal("old-format")

    def deleted_topic(self) -> None:
        copy = self.destination.read_log("deleted")
        self.source.run("topic delete deleted --yes")
        self.wait_for_stop("deleted", "source_deleted", "failover")
        check("the mirror outlives its source", copy, self.destination.read_log("deleted"))

    def recreated_topic(self) -> None:
        """The new log is longer and has the same epoch, so a fetch by name would succeed."""
        copy = self.destination.read_log("recreated")
        # The link sees neither the deletion nor the short log.
        self.destination.nodes[1].freeze()
        self.source.run("topic delete recreated --yes")
        self.source.create_topic("recreated")
        self.write("recreated", "second", 300)
        self.destination.nodes[1].resume()
        self.wait_for_stop("recreated", "source_recreated", "milena topic delete recreated")
        check("the mirror takes nothing of it", copy, self.destination.read_log("recreated"))
        self.destination.run("topic delete recreated --yes")
        self.wait_until_equal("recreated")

    def overtake(self) -> None:
        """Kafka's retention deletes records that the mirror lacks."""
        self.destination.run(f"mirror pause {LINK} --topic overtaken")
        self.write("overtaken", "missed")
        end = self.source.read_log("overtaken")[1]
        self.source.run("topic alter overtaken --set retention.ms=1ms --yes")
        until("Kafka's retention has run", lambda: self.source.read_log("overtaken")[0] == end)
        self.source.run("topic alter overtaken --unset retention.ms --yes")
        self.write("overtaken", "later")
        self.destination.run(f"mirror resume {LINK} --topic overtaken")

    def retention(self) -> None:
        self.overtake()
        self.wait_until_equal("overtaken")
        report = " ".join(self.destination.attempt(f"mirror status {LINK}").stdout.split())
        check("status reports the missed records", True, "deleted offsets 100 to 199" in report)

    def retention_with_history(self) -> None:
        copy = self.destination.read_log("overtaken")
        self.destination.run(f"mirror alter {LINK} --keep-history")
        self.overtake()
        self.wait_for_stop("overtaken", "gap", "--skip")
        check("the mirror ends before the gap", copy, self.destination.read_log("overtaken"))
        self.destination.run(f"mirror resume {LINK} --topic overtaken --skip --yes")
        batches = copy[2] + self.source.read_log("overtaken")[2]
        until("it continues after it", lambda: self.destination.read_log("overtaken")[2] == batches)

    def revoked_permission(self) -> None:
        # Without DESCRIBE, the topic is also missing from the list of all topics.
        for operation in ("read", "all"):
            acl = f"{LINK_USER} {operation} --topic revoked --deny"
            self.source.run(f"acl add {acl}")
            self.wait_for_stop("revoked", "denied", "READ")
            self.write("revoked", operation)
            self.source.run(f"acl remove {acl} --yes")
            self.wait_until_equal("revoked")

    def restart(self) -> None:
        for node in self.source.ids:
            self.source.nodes[node].stop()
        for node in self.source.ids:
            self.source.nodes[node].start()
        for node in self.source.ids:
            self.source.wait_for_broker(node)
        self.write(BYSTANDER, "restarted")
        self.wait_until_equal(BYSTANDER)

    def unclean_election(self) -> None:
        def has_both_replicas() -> bool:
            topic = self.source.query("topic describe diverged")[0]
            return len(topic["partitions"][0]["isr"]) == 2

        until("both replicas are in sync", has_both_replicas)
        self.source.nodes[1].stop()
        self.write("diverged", "lost", 50)
        self.wait_until_equal("diverged")
        copy = self.destination.read_log("diverged")
        self.source.nodes[2].kill()
        self.source.nodes[1].start()
        self.source.wait_for_broker(1)
        self.write("diverged", "other", 80)
        self.wait_for_stop("diverged", "diverged", "--truncate")
        check("the mirror keeps the lost records", copy, self.destination.read_log("diverged"))
        self.destination.run(f"mirror resume {LINK} --topic diverged --truncate --yes")
        self.wait_until_equal("diverged")
        directory = self.destination.directory / "1" / "diverged-0"
        export = [self.destination.binary, "mirror", "export", str(directory), "--from-offset=100"]
        values = [
            json.loads(line)["payload"] for line in subprocess.check_output(export).splitlines()
        ]
        check("they can be exported", [f"lost-{number}" for number in range(50)], values)
        verify(self.destination, f"--topic diverged --topic {BYSTANDER}")


def main() -> None:
    arguments = argument_parser(__doc__).parse_args()
    with (
        scratch_directory() as directory,
        Source(arguments.binary, directory, arguments.kafka) as source,
        Milena(arguments.binary, directory / "milena", size=1, is_secure=False) as destination,
    ):
        days = BadDays(source, destination)
        days.start()
        days.old_format()
        days.deleted_topic()
        days.recreated_topic()
        days.retention()
        days.retention_with_history()
        days.revoked_permission()
        days.restart()
        days.unclean_election()
        check_password_is_not_stored(destination)


if __name__ == "__main__":
    main()
