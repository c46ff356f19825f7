"""Finds the row of each listener, and judges what callers without credentials can do at it."""

import json
import os
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from cluster import PROGRAM, Failed, run, step
from hosts import Network

from . import listeners, packages
from .caller import UNREACHABLE
from .listeners import Listener
from .model import Port

CATALOGUE = Path(__file__).resolve().parents[1]
OWN_PROGRAM = re.compile(r"^(\S*/)?mesos\S*( |$)")


@dataclass(frozen=True)
class Place:
    """A network namespace."""

    pid: int
    """A process in it."""
    ip: str
    """Its address on the switch."""


@dataclass(frozen=True)
class Found:
    owner: str
    row: Port
    listener: Listener
    place: Place

    def is_hidden(self):
        """Whether other hosts cannot reach it. Some tests give their hosts addresses in 127.0.0.0/8."""
        return self.listener.is_local() and self.listener.ip != self.place.ip

    def host_for(self, is_neighbour):
        """A program may trust loopback, so a caller on the same host uses that."""
        if is_neighbour:
            return "127.0.0.1" if self.listener.is_on_all_addresses() else self.listener.ip
        return self.place.ip if self.listener.is_on_all_addresses() or self.is_hidden() else self.listener.ip

    def __str__(self):
        return f"{self.owner} {self.row.name} ({self.listener} on {self.place.ip})"


def row_of_program(listener, tables):
    """The owner and the row of a listener that no stack declares, or None."""
    for owner, rows in tables.items():
        for row in rows:
            is_same_port = row.protocol == listener.protocol and row.number in (None, listener.number)
            if row.program and is_same_port and re.search(row.program, listener.command):
                return owner, row
    return None


def find(places, tables, row_of):
    """Returns the listeners with their rows. `row_of` gets a place and a listener, and returns an owner and a row, None for
    an unknown port, or False for one to leave out."""
    found, problems = [], []
    for place in places:
        for listener in listeners.of_namespace(place.pid):
            match row_of(place, listener):
                case None:
                    problems.append(f"{listener} on {place.ip} is not in the table of ports")
                case (owner, row):
                    found.append(Found(owner, row, listener, place))
    problems += [
        f"{each} must listen on loopback only" for each in found if each.row.is_local and not each.listener.is_local()
    ]
    seen = {(each.owner, each.row.name) for each in found}
    for owner, rows in tables.items():
        problems += [
            f"nothing listens for {owner} {row.name}" for row in rows if not (row.is_optional or (owner, row.name) in seen)
        ]
    if problems:
        raise Failed("\n".join(problems))
    return found


def attempt(launch, found, is_neighbour, python=sys.executable, catalogue=CATALOGUE, path=None):
    """Returns the result for each port. `launch` runs a command as the caller, and returns its output."""
    targets = [[each.owner, each.row.name, each.host_for(is_neighbour), each.listener.number] for each in found]
    # Some tests have the name of a library, so their directory goes last on the module path.
    start = f"import runpy, sys; sys.path.append({str(catalogue)!r}); runpy.run_module('ports.caller', run_name='__main__')"
    path = path or f"{PROGRAM.parent}:{os.environ['PATH']}"
    output = launch("env", f"PATH={path}", str(python), "-B", "-P", "-c", start, json.dumps(targets))
    return json.loads(output.splitlines()[-1])


def problems_of(caller, launch, found, is_neighbour, **programs):
    """How the results of one caller differ from the table."""
    # Only TCP tells at once that nothing listens.
    tried = [each for each in found if is_neighbour or not each.is_hidden() or each.row.protocol == "tcp"]
    problems = []
    for each, result in zip(tried, attempt(launch, tried, is_neighbour, **programs), strict=True):
        row = each.row
        if not is_neighbour and each.is_hidden():
            is_right = result == UNREACHABLE
        elif isinstance(result, str):
            is_right = result == UNREACHABLE and row.is_optional
        else:
            is_right = set(result) - (row.allows_on_loopback if is_neighbour else set()) == row.allows
        if not is_right:
            problems.append(
                f"{caller} at {each}: {result or 'nothing'}, but the table has {sorted(row.allows) or 'nothing'}"
            )
    return problems


def require_none(jobs):
    """Runs functions that return problems, at the same time."""
    with ThreadPoolExecutor(len(jobs)) as pool:
        problems = [problem for result in pool.map(lambda job: job(), jobs) for problem in result]
    if problems:
        raise Failed("\n".join(problems))


def stranger_of(cluster):
    """A host on the cluster's switch that runs nothing."""
    if not hasattr(cluster, "network"):
        cluster.network = Network(cluster.directory)
    network = cluster.network
    return network.hosts.get("stranger") or network.add("stranger", f"{network.switch.rpartition('.')[0]}.200")


def check_packages(cluster, *names, **renamed):
    """Checks the ports of all stacks that run. `names` have their packages' names, and `renamed` maps others to theirs."""
    stacks = {name: name for name in names} | renamed
    step(f"check the ports of {', '.join(stacks)}")
    tables = {package: packages.PORTS[package] for package in stacks.values()}
    stranger = stranger_of(cluster)
    hosts = [agent.host for agent in cluster.agents if getattr(agent, "host", None) and agent.host.process.poll() is None]
    places = [Place(host.pid, host.ip) for host in hosts] or [Place(1, cluster.network.switch)]

    declared = {}
    for instance in cluster.instances():
        for name, address in instance["addresses"].items() if instance["stack"] in stacks else []:
            host, _, number = address.rpartition(":")
            key = (host if hosts else None, int(number))
            declared[key] = (stacks[instance["stack"]], f"{instance['service']}.{name}")

    def row_of(place, listener):
        owner, name = declared.get((place.ip if hosts else None, listener.number), (None, None))
        for row in tables.get(owner, []):
            if row.name == name and row.protocol == listener.protocol:
                return owner, row
        is_declared = owner is not None and listener.protocol == "tcp"
        # defaults.py checks the ports of daemons and executors.
        is_own = OWN_PROGRAM.match(listener.command) and not is_declared
        return row_of_program(listener, tables) or (False if is_own else None)

    found = find(places, tables, row_of)

    def as_task(*command):
        return cluster.mesos(
            "run", "--master", cluster.master_list, "--role=other", "--cpus=0.1", "--mem=512", "--", *command
        )

    def on_host(place):
        own = [each for each in found if each.place == place]
        return problems_of(
            "a local process", lambda *command: run("nsenter", f"--net=/proc/{place.pid}/ns/net", *command), own, True
        )

    # A task runs on any of the hosts.
    for_task = [each for each in found if not (hosts and each.is_hidden())]
    require_none(
        [
            lambda: problems_of("a stranger", lambda *command: run(*stranger.enter(), *command), found, False),
            lambda: problems_of("another role's task", as_task, for_task, not hosts),
            *(lambda place=place: on_host(place) for place in places),
        ]
    )
