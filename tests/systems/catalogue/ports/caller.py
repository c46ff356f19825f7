"""Makes attempts with the rights of its own process: python3 -m ports.caller TARGETS

TARGETS is a JSON list of [OWNER, NAME, HOST, PORT]. The output's last line has a result for each: a list of what has
succeeded, "unreachable", or the text of an error.
"""

import json
import socket
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor

from . import own, packages

UNREACHABLE = "unreachable"
ROWS = {(owner, row.name): row for table in (own.PORTS, packages.PORTS) for owner, rows in table.items() for row in rows}


def accepts_connections(host, port):
    try:
        socket.create_connection((host, port), timeout=60).close()
    except ConnectionRefusedError:
        return False
    return True


def attempt(target):
    owner, name, host, port = target
    row = ROWS[owner, name]
    try:
        if row.protocol == "tcp" and not accepts_connections(host, port):
            return UNREACHABLE
        return sorted(row.attempt(host, port))
    except Exception:
        return traceback.format_exc()


if __name__ == "__main__":
    with ThreadPoolExecutor(8) as pool:
        print(json.dumps(list(pool.map(attempt, json.loads(sys.argv[1])))))
