#!/usr/bin/env python3
"""Builds the manual as a static site with search, in `target/site`.

The site has the same Markdown files as the repository, and the chapters of `docs/README.md`.
mdBook and Mermaid are installed below `target/site-tools`, with micromamba and npm.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
INDEX = Path("docs/README.md")
DECISIONS = Path("docs/decisions")
MDBOOK = "mdbook=0.5.2"
MERMAID = "mermaid@13.0.0"
PUBLISHED = ("*.md", "LICENSE", "docs/**/*.md", "docs/images/*", "benches/*.md", "benches/*.svg")
LINK = re.compile(r"\[([^]]+)\]\(([^)]+)\)")


def install(tools: Path) -> tuple[Path, Path]:
    """Returns mdBook's binary and Mermaid's script."""
    prefix, package = tools / MDBOOK.replace("=", "-"), tools / MERMAID
    mdbook, mermaid = prefix / "bin/mdbook", package / "package/dist/mermaid.min.js"
    if not mdbook.exists():
        run("micromamba", "create", "--yes", "--quiet", "-p", prefix, "-c", "conda-forge", MDBOOK)
    if not mermaid.exists():
        package.mkdir(parents=True, exist_ok=True)
        run("npm", "pack", "--silent", "--pack-destination", package, MERMAID)
        run("tar", "-xf", next(package.glob("*.tgz")), "-C", package)
    return mdbook, mermaid


def run(program: str | Path, *arguments: str | Path) -> None:
    if not shutil.which(program):
        sys.exit(f"{program} is not installed; the site needs micromamba, npm and tar")
    if subprocess.run([program, *arguments], check=False).returncode != 0:
        sys.exit(f"{program} has failed; see its output above")


def title_of(page: Path) -> str:
    return page.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")


def write_contents(source: Path) -> None:
    """Writes mdBook's list of chapters, and a page in place of the folder of decisions."""
    decisions = sorted((source / DECISIONS).glob("*.md"))
    listed = "".join(f"- [{title_of(page)}]({page.name})\n" for page in decisions)
    (source / DECISIONS / "index.md").write_text(f"# Design decisions\n\n{listed}", "utf-8")
    chapters = ["[Milena](README.md)", f"[Contents]({INDEX})"]
    for line in (source / INDEX).read_text(encoding="utf-8").splitlines():
        if line.startswith("## "):
            chapters.append(f"\n{line[1:]}\n")
        elif line.startswith("- ") and (link := LINK.search(line)):
            page = Path(os.path.normpath(INDEX.parent / link[2]))
            if page != DECISIONS:
                chapters.append(f"- [{link[1]}]({page})")
                continue
            chapters.append(f"- [{link[1]}]({page}/index.md)")
            chapters += (f"  - [{title_of(it)}]({page / it.name})" for it in decisions)
    (source / "SUMMARY.md").write_text("\n".join(chapters) + "\n", "utf-8")


def copy_pages(source: Path, repository: str | None) -> None:
    files = {file.relative_to(ROOT) for pattern in PUBLISHED for file in ROOT.glob(pattern)}
    for file in files:
        (source / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / file, source / file)
        if file.suffix == ".md":
            (source / file).write_text(with_site_links(file, files, repository), "utf-8")


def with_site_links(page: Path, files: set[Path], repository: str | None) -> str:
    """Returns a page whose links to source files lead to the repository, or are plain text."""

    def replace(link: re.Match[str]) -> str:
        name = link[2].partition("#")[0]
        target = Path(os.path.normpath(page.parent / name))
        if not name or target in files or target == DECISIONS or not (ROOT / target).exists():
            return link[0]
        return f"[{link[1]}]({repository}/{target})" if repository else link[1]

    return LINK.sub(replace, (ROOT / page).read_text(encoding="utf-8"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sources", metavar="URL", help="where links to source files lead")
    arguments = parser.parse_args()
    mdbook, mermaid = install(ROOT / "target/site-tools")
    site = ROOT / "target/site"
    with tempfile.TemporaryDirectory(prefix="milena-site-") as directory:
        book = Path(directory)
        copy_pages(book / "src", arguments.sources)
        write_contents(book / "src")
        shutil.copyfile(mermaid, book / "src" / mermaid.name)
        for name in ("book.toml", "diagrams.js", "site.css"):
            shutil.copyfile(HERE / name, book / name)
        run(mdbook, "build", "--dest-dir", site, book)
    print(f"The site is in {site}. To read it: python3 -m http.server -b 127.0.0.1 -d {site}")


if __name__ == "__main__":
    main()
