"""What a cluster really does: its processes, from /proc, and the files in its volumes.

The schedulers' APIs only add which definitions are stored, and whether a change is still under way.
"""

import re
from dataclasses import dataclass
from pathlib import Path

from cluster import wait_for

from .files import SECRET
from .steps import ENDLESS_JOB

ENDED = ("succeeded", "failed", "cancelled")


@dataclass(frozen=True)
class Task:
    """A task with good code. Broken code does not count as running."""

    sandbox: str
    index: str | None
    unit: str
    version: int
    secret: str | None

    @property
    def agent(self):
        return int(re.search(r"/agent(\d+)/", self.sandbox)[1])


@dataclass(frozen=True)
class Volume:
    path: Path
    # Each task appends one, which starts with its unit.
    records: tuple[str, ...]
    is_used: bool

    @property
    def agent(self):
        return int(self.path.parents[3].name.removeprefix("agent"))

    @property
    def unit(self):
        return self.records[-1].split()[0]


@dataclass(frozen=True)
class ProbeRecord:
    arguments: tuple[str, ...]
    input: str
    scratch: str


@dataclass
class World:
    tasks: set[Task]
    volumes: list[Volume]
    # The generated password of each stack that runs.
    passwords: dict[str, str]
    # Each stored workload and secret, with a value that changes when its definition does.
    stored: dict[str, object]
    disabled_jobs: set[str]
    # The workloads whose scheduler is still working on a change.
    busy: set[str]
    # The apps and pods of the deployments that Marathon rolls back if their tasks fail.
    may_roll_back: set[str]
    # For each job, the versions that have run.
    runs: dict[str, list[int]]
    probes: dict[int, ProbeRecord]
    local_files: dict[str, str]

    def tasks_of(self, unit):
        return {task for task in self.tasks if task.unit == unit}

    def volumes_of(self, unit):
        return [volume for volume in self.volumes if volume.unit == unit]

    def idle_volumes(self, unit):
        return [volume for volume in self.volumes_of(unit) if not volume.is_used]

    def records_of(self, unit):
        return {record for volume in self.volumes_of(unit) for record in volume.records}


@dataclass
class Process:
    task: Task
    # It has written its record, and now only sleeps.
    has_started: bool
    password: str | None


def processes():
    found = []
    for directory in Path("/proc").glob("[0-9]*"):
        try:
            program = (directory / "comm").read_text().strip()
            if program not in ("sh", "sleep"):
                continue
            entries = (directory / "environ").read_text(errors="replace").split("\0")
        except OSError:
            continue  # It has just ended.
        env = dict(entry.split("=", 1) for entry in entries if "=" in entry)
        if "STORY_UNIT" in env:
            unit = f"batch:{env['MESOS_JOB_ID']}" if env["STORY_UNIT"] == "batch" else env["STORY_UNIT"]
            version = int(env.get("STORY_VERSION", 0))
            task = Task(env["MESOS_SANDBOX"], env.get("MESOS_ARRAY_INDEX"), unit, version, env.get("STORY_SECRET"))
            found.append(Process(task, program == "sleep", env.get("GENERATED")))
    return found


def started_processes():
    """The processes of the tasks that run now, once those have written their records."""
    # A process has no variables for an instant during `exec`, so one scan can miss it.
    running = {process.task for process in processes() + processes()}

    def all_have_started():
        present = [process for process in processes() + processes() if process.task in running]
        started = {process.task: process for process in present if process.has_started}
        return all(process.task in started for process in present) and [list(started.values())]

    return wait_for("the tasks to write their records", all_have_started, interval=0.05)[0]


def volumes(site, tasks):
    """The volumes that hold records."""
    used = {(Path(task.sandbox) / "data").resolve() for task in tasks}
    found = []
    for path in sorted(site.directory.glob("agent*/volumes/roles/*/*")):
        try:
            records = tuple((path / "records").read_text().splitlines())
        except FileNotFoundError:
            continue
        if records:
            found.append(Volume(path, records, path.resolve() in used))
    return found


def probes(site):
    found = {}
    for path in site.probe_journal.glob("[0-9]*"):
        arguments = tuple((path / "arguments").read_text().split("\0")[:-1])
        found[int(path.name)] = ProbeRecord(arguments, (path / "input").read_text(), (path / "scratch").read_text())
    return found


def observe(site):
    running = started_processes()
    tasks = {process.task for process in running}
    # The other secrets are the generated passwords of stacks.
    secrets = site.get("/master/secrets")["secrets"]
    world = World(
        tasks=tasks,
        volumes=volumes(site, tasks),
        passwords={process.task.unit.partition(".")[0]: process.password for process in running if process.password},
        stored={secret["name"]: None for secret in secrets if secret["name"] == SECRET},
        disabled_jobs=set(),
        busy=set(),
        may_roll_back=set(),
        runs={
            path.name: [int(line) for line in path.read_text().split()] for path in site.journal.iterdir() if path.is_file()
        },
        probes=probes(site),
        local_files={path.name: path.read_text() for path in site.home.glob("*.csv*")},
    )
    for framework in site.frameworks:
        READERS[framework](site, world)
    return world


def read_marathon(site, world):
    # The deployments come first, so that the definitions are not older than the rollback that has ended one.
    for deployment in site.ask("marathon", "/v2/deployments"):
        affected = {name.lstrip("/") for name in deployment["affectedApps"] + deployment["affectedPods"]}
        world.busy |= affected
        if site.ask("marathon", f"/v2/deployments/{deployment['id']}").get("maxFailures"):
            world.may_roll_back |= affected
    for each in [*site.ask("marathon", "/v2/apps")["apps"], *site.ask("marathon", "/v2/pods")]:
        world.stored[each["id"].lstrip("/")] = each["version"]


def read_services(site, world):
    for stack in site.ask("services", "/v1/stacks")["stacks"]:
        world.stored[stack["name"]] = stack["revision"]
        if stack["state"] not in ("ready", "down"):
            world.busy.add(stack["name"])


def read_chronos(site, world):
    for job in site.ask("chronos", "/v1/scheduler/jobs"):
        world.stored[job["name"]] = job["command"], job["environmentVariables"]
        if job["disabled"]:
            world.disabled_jobs.add(job["name"])
    for job in site.ask("chronos", "/v1/scheduler/jobs/summary")["jobs"]:
        if job["state"] != "idle" and job["name"] != ENDLESS_JOB:
            world.busy.add(job["name"])


def read_batch(site, world):
    for job in site.ask("batch", "/v1/jobs")["jobs"]:
        name = f"batch:{job['id']}"
        world.stored[name] = None
        if job["state"] not in ENDED and not (job["state"] == "running" and world.tasks_of(name)):
            world.busy.add(name)


READERS = {"marathon": read_marathon, "services": read_services, "chronos": read_chronos, "batch": read_batch}
