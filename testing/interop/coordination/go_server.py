"""Stands in for `zkServer.sh start-foreground FILE` in go-zookeeper's tests.

It relays the file's client port to one of ZOOKEEPER_SERVERS, and empties the tree for each test.
"""

import os
import sys
from pathlib import Path

from relay import relay
from wire import Op, Request, Session


def delete_children(session: Session, path: str) -> None:
    for name in session.call(Request(Op.GET_CHILDREN, (path or "/", False))).body or []:
        if (child := f"{path}/{name}") != "/zookeeper":
            delete_children(session, child)
            session.call(Request(Op.DELETE, (child, -1)))


def main() -> None:
    file = Path(sys.argv[2])
    settings = dict(line.split("=", 1) for line in file.read_text().splitlines() if "=" in line)
    ports = [int(server.split(":")[1]) for server in os.environ["ZOOKEEPER_SERVERS"].split(",")]
    server_id, started = int(file.with_name("myid").read_text()), file.with_name("started")
    if server_id == 1 and not started.exists():
        started.touch()
        session = Session(10).connect(ports[0])
        session.call(Request(Op.AUTH, (0, "digest", "super:test")))
        delete_children(session, "")
        session.close()
    relay(int(settings["clientPort"]), ports[server_id % len(ports)])


if __name__ == "__main__":
    main()
