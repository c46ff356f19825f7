"""A projection goes on where release 0.6.0 has left it. tests/fixtures/0.6.0/README.md describes `chat.tar.xz`."""

import json
from pathlib import Path

from cluster import PROGRAM, ROOT, Cluster, run, step, wait_for

POSTGRESQL = max(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: float(path.parent.name))
DATABASE_URL = "postgres://chat@127.0.0.1/postgres"
AS_NOBODY = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
LINES = "select convert_from(conversation, 'UTF8'), count(*) from lines group by 1 order by 1"
DELETIONS = "select convert_from(conversation, 'UTF8') from deletions"


def start_database(cluster):
    cluster.directory.chmod(0o755)
    data = cluster.directory / "postgresql"
    run("install", "-d", "-o", "nobody", data)
    run(*AS_NOBODY, POSTGRESQL / "initdb", "--username=chat", "--auth=trust", "--no-sync", "--encoding=UTF8", data, cwd="/")
    server = cluster.spawn("postgresql", *AS_NOBODY, POSTGRESQL / "postgres", "-D", data, "-h", "127.0.0.1", "-k", "")
    wait_for("PostgreSQL", lambda: query("select 1"))
    return server


def query(statement):
    return run(POSTGRESQL / "psql", "-XAtc", statement, DATABASE_URL).split()


def deploy(cluster, command):
    env = {"CHAT_ORIGIN": "http://chat.test", "DATABASE_URL": DATABASE_URL}
    node = {"command": command, "keyed": True, "instances": 3, "mem": 256, "volume": 256, "env": env}
    cluster.mesos("service", "up", "-", "--wait", input=json.dumps({"name": "chat", "services": {"node": node}}))


def main():
    with Cluster(agents=3) as cluster:
        run("tar", "--no-same-owner", "-xf", ROOT / "tests/fixtures/0.6.0/chat.tar.xz", cwd=cluster.directory)
        sample = cluster.directory / "keyed-sample"
        start_database(cluster)

        step("an empty database gets only the changes that the old one had missed")
        program = PROGRAM.parent / "examples/keyed-chat"
        deploy(cluster, f"[ -e data/keyed ] || mv '{sample}'/node-$SERVICE_INDEX/* data/; exec '{program}'")
        expected = ["ann|5", "cy|104", "zoë/x|5"]
        wait_for("the missed changes", lambda: query(LINES) == expected and query(DELETIONS) == ["gone"])

        step("after a restore, it has the backup's streams")
        cluster.mesos("service", "restore", "chat", "--from", sample / "backup", "--destroy-data")
        wait_for("the backup's lines", lambda: query(LINES) == ["ann|10", "zoë/x|5"])


if __name__ == "__main__":
    main()
