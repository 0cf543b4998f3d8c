"""Compiles the shim for a version of Kafka, patches Kafka's classes, and lists the tests."""

import fcntl
import hashlib
import subprocess
from dataclasses import dataclass
from pathlib import Path

from . import jars

# The tests mostly wait, so optimizing and verifying their code costs more than it saves.
JVM_OPTIONS = [
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",
    "-XX:-PrintWarnings",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
]
SHIM = Path(__file__).with_name("shim")
SOURCES = sorted(SHIM.glob("*.java"))


@dataclass(frozen=True)
class Build:
    """The compiled shim, and the jars that it was compiled for."""

    directory: Path
    catalog: Path
    libraries: str

    def java(self, *layers: str) -> list[str]:
        """Returns the start of a command, with these layers of patched classes before the jars."""
        directories = [str(self.directory / layer) for layer in (*layers, "classes")]
        return ["java", *JVM_OPTIONS, "-cp", ":".join([*directories, self.libraries])]

    def list_tests(self, module: str) -> list[str]:
        """Returns CLASS#METHOD for each method of a module that may start a cluster."""
        return sorted((self.catalog / module).read_text().split())


def prepare(version: str) -> Build:
    """Returns the build for a version of Kafka, and makes it if it is not cached."""
    jars.CACHE.mkdir(parents=True, exist_ok=True)
    with (jars.CACHE / f"{version}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        libraries = ":".join(map(str, jars.fetch(version)))
        root = jars.CACHE / version
        build = Build(root / digest(SOURCES), root / digest([SHIM / "Catalog.java"]), libraries)
        if not (build.directory / "complete").exists():
            compile_shim(build, version)
            (build.directory / "complete").touch()
        return build


def digest(files: list[Path]) -> str:
    return hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()[:12]


def compile_shim(build: Build, version: str) -> None:
    javac = ["javac", *(f"-J{option}" for option in JVM_OPTIONS), "-proc:none", "-Werror"]
    javac += ["-Xlint:all,-path,-classfile", "-cp", build.libraries]
    subprocess.run([*javac, "-d", build.directory / "classes", *SOURCES], check=True)
    subprocess.run([*build.java(), "shim.Patcher", build.directory], check=True)
    build.catalog.mkdir(exist_ok=True)
    for module, (_, published) in jars.MODULES.items():
        if published == version and not (build.catalog / module).exists():
            tests = subprocess.check_output([*build.java(), "shim.Catalog", jars.test_jar(module)])
            (build.catalog / module).write_bytes(tests)
