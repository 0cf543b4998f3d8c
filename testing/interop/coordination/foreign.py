"""Runs another project's own tests against servers of ZooKeeper's protocol.

Some of them choose ports without checking, so all run in a network namespace of their own. Tests
are left out if they start or configure servers, need SASL or TLS files, or use other addresses.
"""

import argparse
import fcntl
import json
import os
import re
import socket
import struct
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import patroni_failover
from ensemble import JAVA, Ensemble, argument_parser, check, running

HERE = Path(__file__).parent.resolve()
KAZOO_MODULES = (
    "client connection barrier cache counter election lease lock partitioner party queue watchers"
)
KAZOO_LEFT_OUT = (
    "TestSSLClient TestReconfig TestReadOnlyMode test_connection_timeout test_invalid_hostname "
    "test_update_host_list test_request_queuing"
)
CURATOR_CLASSES = (
    "atomic.TestCachedAtomicCounter atomic.TestDistributedAtomicLong "
    "barriers.TestDistributedBarrier barriers.TestDistributedDoubleBarrier "
    "cache.TestCuratorCache cache.TestNodeCache cache.TestTreeCache "
    "leader.TestLeaderAcls leader.TestLeaderLatch leader.TestLeaderSelector "
    "leader.TestLeaderSelectorParticipants locks.TestInterProcessMutex "
    "locks.TestInterProcessReadWriteLock locks.TestInterProcessSemaphoreMutex locks.TestLockACLs "
    "nodes.TestGroupMember nodes.TestPersistentNode nodes.TestPersistentTtlNode "
    "queue.TestSimpleDistributedQueue shared.TestSharedCount watch.TestPersistentWatcher"
)
# These have races of their own, and fail now and then.
CURATOR_RACY = (
    # They read a counter before their listener has updated it.
    "testNoServerAtStart()",
    "testCallbackNotifyLeader()",
    # It needs an ephemeral node to outlive `injectSessionExpiration`, which can close the session.
    "TestTreeCache.testKilledSession()",
    # It mistakes a parent's event for the child's, and can change the child before it is cached.
    "TestCuratorCache.testUpdateWhenNotCachingData()",
    # A late event for the first connection makes a listener report the initial count as a change.
    "TestSharedCount.testMultiClients()",
)
GO_MODULE = "github.com/go-zookeeper/zk@v1.0.4"
GO_LEFT_OUT = "Reconfig|NoQuorum|ClientClusterFailover|DNSHostProvider"
# Its tests wait for a `srvr` report, whose date they cannot parse in the format of ZooKeeper 3.9.
GO_START_CHECK = (
    "_, ok := FLWSrvr(serverAddrs, time.Second)",
    "ok := true; for _, up := range FLWRuok(serverAddrs, time.Second) { ok = ok && up }",
)
IN_NAMESPACE = "COORDINATION_NAMESPACE"


def report(suite: str, results: dict[str, bool], output: str) -> None:
    failed = [name for name, has_passed in results.items() if not has_passed]
    if failed or not results:
        print(output[-20000:], file=sys.stderr)
    check(f"{suite}: {len(results)} tests pass", (True, []), (bool(results), failed))


def junit_results(file: Path) -> dict[str, bool]:
    """Returns none if the tests have not started, so that the report shows why."""
    if not file.exists():
        return {}
    cases = ElementTree.parse(file).iter("testcase")
    return {
        f"{case.get('classname')}.{case.get('name')}": not {"failure", "error"}
        & {it.tag for it in case}
        for case in cases
        if case.find("skipped") is None
    }


def output_of(command: list[str], ensemble: Ensemble, stdin: str = "", **variables: str) -> str:
    """Runs a program to its end, and returns both of its outputs."""
    variables |= {"ZOOKEEPER_SERVERS": ensemble.addresses, "PYTHONPATH": str(HERE)}
    finished = subprocess.run(
        command,
        input=stdin,
        env=os.environ | variables,
        cwd=ensemble.directory,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    return finished.stdout


def kazoo(arguments: argparse.Namespace, ensemble: Ensemble) -> None:
    modules = [f"kazoo.tests.test_{name}" for name in arguments.only or KAZOO_MODULES.split()]
    selection = " and ".join(f"not {name}" for name in KAZOO_LEFT_OUT.split())
    command = [sys.executable, "-m", "pytest", "-q", "-p", "kazoo_plugin", "-p", "no:cacheprovider"]
    command += ["--timeout=90", "--tb=short", "--show-capture=no", "--junit-xml=kazoo.xml"]
    command += ["-k", selection, "--pyargs", *modules]
    output = output_of(command, ensemble, CI="1", ZOOKEEPER_VERSION="3.9.6")
    report("kazoo", junit_results(ensemble.directory / "kazoo.xml"), output)


def curator(arguments: argparse.Namespace, ensemble: Ensemble) -> None:
    command = [*JAVA, "-cp", arguments.class_path, str(HERE / "java/CuratorLauncher.java")]
    command += ["execute", "--disable-ansi-colors", "--reports-dir=."]
    command += ["--config=junit.jupiter.execution.timeout.default=180s"]
    command += [
        f"--select-class=org.apache.curator.framework.recipes.{name}" for name in arguments.only
    ]
    output = output_of(command, ensemble)
    results = junit_results(ensemble.directory / "TEST-junit-jupiter.xml").items()
    report("Curator", {name: it for name, it in results if not name.endswith(CURATOR_RACY)}, output)


def go(arguments: argparse.Namespace, ensemble: Ensemble) -> None:
    script = ensemble.directory / "zkServer.sh"
    script.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m go_server "$@"\n')
    script.chmod(0o755)
    download = ["go", "mod", "download", "-json", GO_MODULE]
    source = json.loads(output_of(download, ensemble, GOFLAGS="-mod=mod"))["Dir"]
    copy = ensemble.directory / "source"
    copy.mkdir()
    for file in [Path(source, "go.mod"), *Path(source).glob("*.go")]:
        (copy / file.name).write_text(file.read_text().replace(*GO_START_CHECK))
    selection = "|".join(arguments.only or ["TestIntegration_"])
    command = ["go", "-C", str(copy), "test", "-trimpath", "-count=1", "-vet=off", "-v"]
    command += ["-timeout=30m"]
    command += ["-run", selection, "-skip", GO_LEFT_OUT, "."]
    output = output_of(command, ensemble, ZOOKEEPER_BIN_PATH=str(ensemble.directory))
    outcomes = re.findall(r"^--- (PASS|FAIL): (\S+)", output, re.MULTILINE)
    report("go-zookeeper", {name: outcome == "PASS" for outcome, name in outcomes}, output)
    check("go-zookeeper: no test was interrupted", True, "\nPASS\n" in output)


def zkcli(arguments: argparse.Namespace, ensemble: Ensemble) -> None:
    dialog = [
        ("create /app one", "Created /app"),
        ("create -s -e /app/member- x", "Created /app/member-0000000000"),
        ("create -c /app/container", "Created /app/container"),
        ("create -t 600000 /app/ttl", "Created /app/ttl"),
        ("ls /app", "[container, member-0000000000, ttl]"),
        ("get -w /app", "one"),
        ("set /app two", "type:NodeDataChanged path:/app"),
        ("set -v 0 /app three", "version No is not valid : /app"),
        ("stat /app", "numChildren = 3"),
        ("getEphemerals /app", "[/app/member-0000000000]"),
        ("setAcl /app/ttl ip:127.0.0.1:r", ""),
        ("set /app/ttl x", "Insufficient permission : /app/ttl"),
        ("addauth digest super:test", ""),
        ("whoami", "digest: super"),
        ("deleteall /app", ""),
        ("get /app", "Node does not exist: /app"),
    ]
    command = [*JAVA, "-cp", arguments.class_path, "org.apache.zookeeper.ZooKeeperMain"]
    commands = "".join(f"{line}\n" for line, _ in dialog)
    output = output_of([*command, "-server", ensemble.addresses], ensemble, commands + "quit\n")
    report("zkCli", {line: text in output for line, text in dialog if text}, output)


def enter_network_namespace(suite: str) -> None:
    if IN_NAMESPACE not in os.environ:
        if suite == "go":
            subprocess.run(["go", "mod", "download", GO_MODULE], cwd="/", check=True)
        user = [] if os.geteuid() == 0 else ["--map-current-user", "--keep-caps"]
        command = ["unshare", "--net", *user, sys.executable, *sys.argv]
        os.execvpe("unshare", command, os.environ | {IN_NAMESPACE: "1"})
    set_interface_flags, up = 0x8914, 1
    with socket.socket() as handle:
        fcntl.ioctl(handle, set_interface_flags, struct.pack("16sH22x", b"lo", up))


def main() -> None:
    suites = {"kazoo": kazoo, "curator": curator, "go": go, "zkcli": zkcli}
    parser = argument_parser(__doc__)
    parser.add_argument("suite", choices=[*suites, "patroni"])
    parser.add_argument("only", nargs="*", help="modules, classes or tests of the suite")
    arguments = parser.parse_args()
    enter_network_namespace(arguments.suite)
    runs = [(arguments.only, 100)]
    if arguments.suite == "curator":
        # Most classes wait for the removal of containers, but elections rely on their staying.
        names = arguments.only or CURATOR_CLASSES.split()
        elections = [name for name in names if name.startswith("leader.")]
        others = [name for name in names if name not in elections]
        runs = [run for run in [(elections, 600_000), (others, 100)] if run[0]]
    for arguments.only, container_ms in runs:
        with running(arguments, container_ms) as ensemble:
            if arguments.suite == "patroni":
                patroni_failover.run(ensemble)
            else:
                suites[arguments.suite](arguments, ensemble)


if __name__ == "__main__":
    main()
