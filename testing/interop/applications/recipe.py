"""Reads the manual, so that the suites run with what it recommends."""

import os
from pathlib import Path

from applications.cluster import milena, parse_properties

DOCS = Path(__file__).parents[3] / "docs"


def section(page: str, title: str) -> str:
    return (DOCS / page).read_text().split(f"\n## {title}\n")[1].split("\n## ")[0]


def code(text: str, language: str) -> str:
    return "".join(block.split("```")[0] for block in text.split(f"```{language}\n")[1:])


def follow_recipe(title: str) -> dict[str, str]:
    """Runs the commands of an application's recipe, and returns its settings."""
    text = section("develop/applications.md", title)
    for line in code(text, "sh").splitlines():
        milena(line.removeprefix("milena "))
    return parse_properties(code(text, "properties"))


def add_user(name: str, directory: Path) -> dict[str, str]:
    """Adds a user without permissions, and returns its client properties."""
    file = directory / f"{name}.properties"
    milena(f"user add {name} --client-config={file}")
    bootstrap = {"bootstrap.servers": os.environ["MILENA_BOOTSTRAP"]}
    return parse_properties(file.read_text()) | bootstrap
