"""Flink counts records into two exactly-once sinks, and resumes transactions after a kill."""

from pathlib import Path

from applications.recipe import add_user, follow_recipe
from applications.records import Orders, Output, check_each_once
from applications.scenario import Scenario, java_command
from launcher import Process, check, scratch_directory, until, write_properties

STRATEGIES = ("INCREMENTING", "POOLING")


def hold_commits(directory: Path, orders: Orders, output: Output) -> None:
    """Lets a checkpoint complete whose transactions stay open."""
    (directory / "hold").touch()
    orders.write()
    held = until("the job holds its commits", (directory / "held").read_text)
    until("its checkpoint is complete", lambda: any(directory.glob(f"*/*/chk-{held}/_metadata")))
    written = Output("counts", "read_uncommitted")
    newest = set(orders.values) - {line.split("|")[2] for line in output.read()}
    until("output is written", lambda: any(it.split("|")[2] in newest for it in written.read()))
    committed = {line.split("|")[2] for line in output.read()}
    check("a complete checkpoint has open transactions", set(), newest & committed)
    (directory / "hold").unlink()


def run(directory: Path) -> None:
    settings = add_user("flink", directory) | follow_recipe("Flink")
    write_properties(directory / "job.properties", settings)
    command = java_command(directory, "flink", "FlinkCounts", str(directory))
    job, orders, output = Process(command, directory / "flink.log"), Orders(), Output("counts")
    scenario = Scenario(
        job, orders.write, lambda: len(output.read()) >= len(STRATEGIES) * len(orders.values)
    )
    scenario.kill_each_node()
    hold_commits(directory, orders, output)
    scenario.kill_everything()
    job.kill()
    for strategy in STRATEGIES:
        rows = [line.split("|") for line in output.read() if line.startswith(strategy)]
        check_each_once(f"records with {strategy}", orders.values, (row[2] for row in rows))
        counts = range(1, len(orders.values) + 1)
        check_each_once(f"counts with {strategy}", counts, (int(row[1]) for row in rows))


if __name__ == "__main__":
    with scratch_directory() as scratch:
        run(scratch)
