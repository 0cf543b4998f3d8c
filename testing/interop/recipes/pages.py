#!/usr/bin/env python3
"""Checks that the pages in docs/recipes show their programs in full. UPDATE=1 copies them in."""

import os
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
LANGUAGES = ("python", "java", "go", "rust")
FILES = {
    "python": "testing/interop/recipes/{}.py",
    "java": "testing/interop/recipes/{}.java",
    "go": "testing/interop/go/recipes/{}/main.go",
    "rust": "client/examples/{}.rs",
}
# The names of each page's programs, in the order of LANGUAGES.
PROGRAMS = {
    "produce": ("producer", "SafeProducer", "producer", "producer"),
    "consume": ("consumer", "GroupMember", "consumer", "consumer"),
    "exactly-once": ("exactly_once", "ExactlyOnce", "exactly_once", "exactly_once"),
    "queue": ("job_worker", "JobWorker", "queue_worker", "queue_worker"),
}


def program_name(recipe: str, language: str) -> str:
    return PROGRAMS[recipe][LANGUAGES.index(language)]


def source_file(recipe: str, language: str) -> Path:
    return ROOT / FILES[language].format(program_name(recipe, language))


def check_page(recipe: str) -> None:
    page = ROOT / f"docs/recipes/{recipe}.md"
    for language in LANGUAGES:
        text, file = page.read_text("utf-8"), source_file(recipe, language)
        blocks = list(re.finditer(rf"^```{language}\n(.*?)^```$", text, re.DOTALL | re.MULTILINE))
        if len(blocks) != 1:
            sys.exit(f"{page} must have one block of {language}, but has {len(blocks)}")
        expected = text[: blocks[0].start(1)] + file.read_text("utf-8") + text[blocks[0].end(1) :]
        if os.environ.get("UPDATE") == "1":
            page.write_text(expected, "utf-8")
        elif text != expected:
            sys.exit(f"{page} differs from {file}; run UPDATE=1 {__file__}")


def check_pages() -> None:
    for recipe in PROGRAMS:
        check_page(recipe)
    print("ok: the recipes show the programs that are tested", flush=True)


if __name__ == "__main__":
    check_pages()
