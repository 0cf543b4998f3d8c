"""Spark copies a topic to files exactly once, and to another topic at least once."""

import json
from pathlib import Path
from urllib.parse import urlparse

from applications.recipe import add_user, follow_recipe
from applications.records import Orders, Output, check_each_once
from applications.scenario import Scenario, java_command
from launcher import Process, scratch_directory, write_properties

OPENED_PACKAGES = ("java.lang", "java.lang.invoke", "java.nio", "java.util", "sun.nio.ch")


def read_committed_files(directory: Path) -> list[str]:
    """Returns the lines of the files that the sink's log names."""
    logs = directory.glob("_spark_metadata/[0-9]*")
    entries = (json.loads(line) for log in logs for line in log.read_text().splitlines()[1:])
    files = {Path(urlparse(entry["path"]).path) for entry in entries}
    return [line for file in files for line in file.read_text().splitlines()]


def run(directory: Path) -> None:
    access = {f"kafka.{key}": value for key, value in add_user("spark", directory).items()}
    files = directory / "files"
    write_properties(directory / "source.properties", access | follow_recipe("Spark"))
    write_properties(directory / "kafka.properties", access | {"topic": "results"})
    write_properties(directory / "text.properties", {"path": str(files)})
    opens = (f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED_PACKAGES)
    command = java_command(directory, "spark", *opens, "SparkCopies", str(directory))
    job, orders, output = Process(command, directory / "spark.log"), Orders(), Output("results")

    def is_caught_up() -> bool:
        return set(orders.values) <= set(output.read()) & set(read_committed_files(files))

    scenario = Scenario(job, orders.write, is_caught_up)
    scenario.kill_each_node()
    scenario.kill_everything()
    job.kill()
    check_each_once("records in files", orders.values, read_committed_files(files))
    check_each_once("distinct records in the topic", orders.values, set(output.read()))


if __name__ == "__main__":
    with scratch_directory() as scratch:
        run(scratch)
