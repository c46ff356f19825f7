"""The package restores a backup of release 0.6.0. tests/fixtures/0.6.0/README.md describes `postgresql.tar.gz`."""

import os

from cluster import ROOT, run, step
from site_cluster import Site

ANALYST = {"PGUSER": "analyst", "PGPASSWORD": "sample-password", "PGDATABASE": "reports"}


def query(site, statement, **login):
    """Logs in as the stack's own user, unless `login` has other variables of libpq."""
    credentials = site.json("service", "credentials", "postgresql")
    host, port = credentials["endpoints"].split(":")
    own = {"PGUSER": credentials["user"], "PGPASSWORD": credentials["password"], "PGDATABASE": credentials["database"]}
    server = {"PATH": os.environ["PATH"], "PGHOST": host, "PGPORT": port, "PGCLIENTENCODING": "UTF8"}
    return run("psql", "-XAtc", statement, env=server | own | login).split()


def main():
    with Site() as site:
        site.start()
        run("tar", "--no-same-owner", "-xf", ROOT / "tests/fixtures/0.6.0/postgresql.tar.gz", cwd=site.shared)
        run("chown", "-R", "nobody", site.shared)
        step("install the package, and restore the backup")
        site.mesos("package", "install", "postgresql", "--wait")
        site.mesos("service", "restore", "postgresql", "--from", site.shared, "--destroy-data")

        assert query(site, "select * from cities order by id") == ["1|Bern", "2|Zürich"]
        # This needs the sequence and the extension.
        assert query(site, "insert into cities (name) values ('Basel') returning id")[0] == "3"
        assert query(site, "select name from cities where name % 'Bernn'") == ["Bern"]
        assert query(site, "select count(*), sum(number) from totals", **ANALYST) == ["1000|500500"]


if __name__ == "__main__":
    main()
