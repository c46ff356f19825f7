"""The package postgresql keeps every acknowledged row through crashes, moves, rotations, backups and restores.

A member installs it on a secure cluster whose agents run as root. The rows go through a web application in another stack,
which knows only DATABASE_URL, and psql reads them back.
"""

import itertools
import json
import os
import subprocess
import threading
import time
import urllib.request
from contextlib import suppress
from http.client import HTTPException

from cluster import Failed, run, step, wait_for
from site_cluster import Site

OLD, NEW = "17.10", "18.6"

APPLICATION = """
import os
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer

import psycopg2


def execute(statement, *values):
    with closing(psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=3)) as connection, connection:
        connection.cursor().execute(statement, values)


class Orders(BaseHTTPRequestHandler):
    def do_POST(self):
        execute("insert into ledger values (%s)", int(self.path[1:]))
        self.send_response(204)
        self.end_headers()


execute("create table if not exists ledger (number integer primary key)")
HTTPServer(("", int(os.environ["PORT"])), Orders).serve_forever()
"""

http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
numbers = itertools.count()


def deploy_shop(database):
    step(f"deploy the application with {database}")
    web = {
        "depends_on": {"database": f"{database}.server"},
        "ports": ["http"],
        "files": {"shop.py": APPLICATION},
        "env": {"PGCHANNELBINDING": "require"},
        "command": "exec /usr/bin/python3 shop.py",
        "ready": {"tcp": "http"},
        "update": {"watch": "1s"},
    }
    site.mesos("service", "up", "-", "--wait", input=json.dumps({"name": "shop", "services": {"web": web}}))


class Database:
    def __init__(self, name):
        self.name = name

    def instance(self):
        (instance,) = site.json("service", "ps", f"{self.name}.*")
        return instance

    def agent(self):
        (agent,) = [agent for agent in site.agents if self.instance()["address"].startswith(f"{agent.ip}:")]
        return agent

    def look_up(self):
        """Finds the address and the credentials, as a client's operator would."""
        self.credentials = wait_for("the credentials", lambda: site.json("service", "credentials", self.name), interval=1)
        self.ca = site.directory / f"{self.name}-ca.pem"
        self.ca.write_text(self.credentials["ca"])
        return self

    def environment(self, **changes):
        host, port = self.credentials["endpoints"].split(":")
        known = {"PGUSER": self.credentials["user"], "PGPASSWORD": self.credentials["password"]}
        known |= {"PGHOST": host, "PGPORT": port, "PGDATABASE": self.credentials["database"], "PGCONNECT_TIMEOUT": "10"}
        known["PGCLIENTENCODING"] = "UTF8"
        return {"PATH": os.environ["PATH"], "PGSSLMODE": "verify-full", "PGSSLROOTCERT": str(self.ca), **known, **changes}

    def query(self, statement, **changes):
        return run("psql", "-XAtc", statement, env=self.environment(**changes)).strip()

    def as_superuser(self, statement):
        return site.mesos("exec", f"{self.name}.server-0", "--", "sh", "postgresql.sh", "psql", "-XAtc", statement).strip()

    def check_refuses(self, cause, **changes):
        try:
            self.query("select 1", **changes)
        except Failed as refusal:
            assert cause in str(refusal), refusal
        else:
            raise AssertionError(f"the server accepts a client with {changes}")

    def rows(self):
        return set(map(int, self.query("select number from ledger").split()))

    def log(self, task):
        return "".join(path.read_text() for path in site.outputs() if path.parents[2].name == task)

    def restart(self):
        site.mesos("service", "restart", f"{self.name}.server", "--wait")
        self.look_up()


class Ledger(threading.Thread):
    """Sends numbers to the application for the time of a `with` block, and keeps those that it has acknowledged."""

    def __init__(self, acknowledged=()):
        super().__init__(daemon=True)
        self.acknowledged = list(acknowledged)
        self.stopping = threading.Event()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, kind, error, trace):
        self.stopping.set()
        if error is None:
            self.join()

    def run(self):
        address = None
        while not self.stopping.wait(0.05 if address else 1):
            number = next(numbers)
            try:
                address = address or site.mesos("service", "endpoints", "shop").strip().split(",")[0]
                http.open(f"http://{address}/{number}", data=b"", timeout=5).close()
            except Failed, OSError, HTTPException:
                address = None
            else:
                self.acknowledged.append(number)

    def check(self, database):
        """Waits for more acknowledgements, reads back every acknowledged number, and returns them."""
        wanted = len(self.acknowledged) + 10
        wait_for("more acknowledged rows", lambda: len(self.acknowledged) >= wanted)
        expected = set(self.acknowledged)
        lost = expected - database.look_up().rows()
        assert not lost, f"{len(lost)} of {len(expected)} acknowledged rows are lost, such as {min(lost)}"
        step(f"{database.name} has all {len(expected)} acknowledged rows")
        return expected


def install_through_a_power_cut():
    step("an administrator is told that root cannot run it")
    site.master.refuses("mesos package install postgresql --user root", "add --user NAME")

    step(f"install {OLD}, and cut the power during initdb")
    site.mesos("package", "install", "postgresql", "--name", "db", "--set", f"version={OLD}", "--detach")

    def initialising():
        for agent in site.agents:
            if any((agent.disk / "data/agent/volumes/roles").glob("*/*/*/PG_VERSION")):
                return agent
        return None

    agent = wait_for("initdb", initialising, interval=0.01)
    agent.power_off()
    left = [path.parent.name for path in agent.disk.glob("data/agent/volumes/roles/*/*/*/PG_VERSION")]
    step(f"the volume has {left}")
    site.move([agent])
    wait_for("the database", lambda: site.json("service", "show", "db")["state"] == "ready", interval=1)
    database = Database("db")
    assert database.look_up().query("show server_version") == OLD
    return database


def check_refusals(database):
    step("what the server and the scheduler refuse")
    database.check_refuses("password authentication failed", PGPASSWORD="wrong")
    database.check_refuses("no encryption", PGSSLMODE="disable")
    database.check_refuses("rejects connection", PGUSER="postgres")
    assert database.query("show is_superuser") == "off"
    site.laptop.refuses("mesos service scale db.server 2", "at most 1")
    site.laptop.refuses("mesos service up --name db --set config.port=5432", "the scheduler chooses the port")
    site.laptop.refuses(f"mesos service up --name db --set version={NEW}", "run `mesos service restore`")


def check_letters(database):
    step("pg_trgm knows the letters of all scripts")
    database.query("create extension pg_trgm")
    assert database.query("select 'Москва' % 'Москва', similarity('Müller', 'Möller') < 1") == "t|t"


def check_readiness(database):
    step("the server needs nothing in /dev/shm, and is not ready while each connection fails")
    assert database.query("show dynamic_shared_memory_type") == "mmap"
    (directory,) = database.agent().disk.glob("data/agent/volumes/roles/*/*/postgresql/pg_dynshmem")
    mode = directory.stat().st_mode
    directory.chmod(0)
    wait_for("the probe to fail", lambda: database.instance()["state"] != "ready")
    directory.chmod(mode)
    wait_for("the probe to pass", lambda: database.instance()["state"] == "ready")


def move_under_load(database, ledger):
    agent = database.agent()
    site.move([agent])

    def has_moved():
        instance = database.instance()
        return instance["state"] == "ready" and instance["address"].startswith(f"{agent.ip}:")

    wait_for("the new address", has_moved, interval=1)
    ledger.check(database)


def update_with_an_open_transaction(database, ledger):
    step("change settings while a client has an open transaction")
    task = database.instance()["task"]
    statement = "begin; insert into ledger values (-1); select pg_sleep(3600); commit"
    client = subprocess.Popen(["psql", "-Xc", statement], env=database.environment(), stdout=subprocess.DEVNULL)
    wait_for("the client", lambda: database.query("select 1 from pg_stat_activity where wait_event = 'PgSleep'"))
    prefix = "it's $HOME \\ "
    site.mesos("service", "up", "--name", "db", "--set", f"config.log_line_prefix={prefix}.", "--set", "disk=5000", "--wait")
    assert client.wait() != 0
    log = database.log(task)
    assert "received fast shutdown request" in log and "database system is shut down" in log, log
    ledger.check(database)
    assert -1 not in database.rows()
    assert database.query("show log_line_prefix") == f"{prefix}."


def rotate(database, ledger):
    step("replace the password and the certificate authority")
    old = database.credentials
    for secret in ("password", "tls_authority"):
        removed = site.mesos("secret", "remove", f"lab/db.{secret}", "--yes", "--json")
        assert ('"shop' in removed) == (secret == "password"), removed
    # The status compares times in whole seconds.
    time.sleep(2)
    site.mesos("service", "up", "--name", "db", "--detach")
    database.restart()
    assert database.credentials["password"] != old["password"] and database.credentials["ca"] != old["ca"]
    database.check_refuses("password authentication failed", PGPASSWORD=old["password"])
    status = site.laptop.run("mesos status || true")
    assert any("shop" in line and "outdated" in line for line in status.splitlines()), status
    site.mesos("service", "restart", "shop", "--wait")
    ledger.check(database)


def check_secrecy(database):
    step("the password is in no definition, listing, log or command line")
    password = database.credentials["password"]
    url = site.mesos("exec", "shop.web-0", "--", "printenv", "DATABASE_URL").strip()
    assert url == f"postgresql://app:{password}@{database.credentials['endpoints']}/app?sslmode=require"
    texts = {name: site.mesos("service", "show", name, "--json") for name in (database.name, "shop")}
    texts["processes"] = run("ps", "-eww", "-o", "args")
    texts["tasks"] = site.mesos("ps", "--json")
    files = [*site.directory.glob("*/*.log"), *site.outputs(), *site.directory.glob("a*/data/agent/meta/**/*")]
    files += (site.master.disk / "data").glob("**/*")
    for path in files:
        # The daemons replace some of their files meanwhile.
        with suppress(FileNotFoundError):
            if path.is_file():
                texts[str(path)] = path.read_text(errors="replace")
    assert any("{secret}@" in text for text in texts.values()), "the tasks' descriptions were not searched"
    # An agent keeps the values of running tasks, for its own recovery.
    places = [place for place, text in texts.items() if password in text and "/meta/secrets/" not in place]
    assert not places, f"the password is in {places}"


def back_up(database):
    step("back up under load")
    database.query("create table lines as select 'CREATE ROLE postgres;' as line")
    # The functions name others without their schemas, which a dump leaves out of its search path.
    database.query("""
        create extension unaccent;
        create function plain(text) returns text language sql immutable as 'select unaccent($1)';
        create function folded(text) returns text language plpgsql immutable as 'begin return lower(plain($1)); end';
        create table people (name text check (plain(name) <> ''), plain text generated always as (plain(name)) stored);
        create index on people (folded(name));
        insert into people values ('Zoë')""")
    database.as_superuser("create role analyst login password 'own'")
    database.as_superuser("create database reports owner analyst")
    site.mesos("service", "backup", "db", "--to", site.shared)


def restore(database, saved):
    step(f"restore into {database.name}")
    name = next((site.shared / "index").glob("*.json")).stem
    site.mesos("service", "restore", database.name, "--from", site.shared, "--backup", name, "--destroy-data")
    rows = database.look_up().rows()
    assert saved <= rows, f"the restore lacks {len(saved - rows)} rows from before the backup"
    assert database.query("select line from lines where line % line") == "CREATE ROLE postgres;"
    assert database.query("select plain from people where folded(name) = 'zoe'") == "Zoe"
    assert database.query("select count(*) from pg_proc where proconfig is not null") == "0"
    assert database.query("select count(*) from pg_event_trigger") == "0"
    assert database.query("select user", PGUSER="analyst", PGPASSWORD="own", PGDATABASE="reports") == "analyst"
    return rows


def remove(database):
    step(f"remove {database.name}")
    site.mesos("package", "uninstall", database.name, "--destroy-data", "--wait")


with Site() as site:
    site.start()
    first = install_through_a_power_cut()
    check_refusals(first)
    check_letters(first)
    check_readiness(first)
    deploy_shop("db")
    with Ledger() as ledger:
        ledger.check(first)
        move_under_load(first, ledger)
        update_with_an_open_transaction(first, ledger)
        rotate(first, ledger)
        saved = ledger.check(first)
        back_up(first)
        after_backup = len(ledger.acknowledged) + 1
        ledger.check(first)
    check_secrecy(first)

    restored = restore(first, saved)
    assert restored.isdisjoint(ledger.acknowledged[after_backup:])
    with Ledger(restored) as ledger:
        ledger.check(first)

    step(f"go to {NEW} as the refusal has advised")
    site.mesos("package", "install", "postgresql", "--wait")
    second = Database("postgresql")
    assert restore(second, saved) == restored
    assert second.query("show server_version") == NEW
    second.check_refuses("password authentication failed", PGPASSWORD=first.credentials["password"])
    site.laptop.refuses("mesos package uninstall db --destroy-data", "the stack shop depends on db.server")
    deploy_shop("postgresql")
    remove(first)
    with Ledger(restored) as ledger:
        ledger.check(second)
    check_secrecy(second)

    step("turn TLS off")
    site.mesos("service", "up", "--name", "postgresql", "--set", "tls=false", "--wait")
    second.credentials |= site.json("service", "credentials", "postgresql")
    assert second.query("show ssl", PGSSLMODE="disable") == "off"

    site.mesos("service", "down", "shop", "--wait")
    remove(second)
    wait_for("the volumes to go", lambda: not site.json("service", "volumes"), interval=1)
