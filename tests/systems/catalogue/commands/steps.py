"""The steps of a story. Any step may follow any other, so that a story can be shrunk by leaving steps out.

A *unit* is what has instances: an app, a pod, a job, or a stack's service, such as `shop.db`.
"""

import re
from dataclasses import dataclass

AGENTS = 2
GOOD = "good"
# No agent has the resources for this code.
TOO_BIG = "too big"
BROKEN = ("exit 1", "sleep 1; exit 1")
# This job is due every two seconds, and its runs never end. The others run on request.
ENDLESS_JOB = "tick"
PARENT_JOB = "report"
CHILD_JOB = "publish"
# In a group, this app may depend on the others.
DEPENDENT = "team/api"
PINNED_AGENT = 0
DRY_RUN = ("MESOS_DRY_RUN", "true")
# It is over before most changes are complete.
SHORT_TIMEOUT = "--timeout=1ms"


def has_volume(unit):
    return re.split("[./]", unit)[-1] in ("db", "database")


def workload_of(unit):
    return unit.partition(".")[0]


@dataclass(frozen=True)
class File:
    """A definition. Its version is unique in a story, and its tasks record that version."""

    kind: str  # app, pod, group, stack or job
    name: str
    version: int
    # Each unit with its number of instances, or with None if the file leaves that out.
    units: tuple[tuple[str, int | None], ...]
    code: str = GOOD
    uses_secret: bool = False
    has_hooks: bool = False
    # The units that DEPENDENT needs.
    dependencies: tuple[str, ...] = ()
    # Its units without a volume may run only on PINNED_AGENT.
    is_pinned: bool = False
    # The name of a function in `files.FLAWS`, and the seed with which it chooses a member.
    flaw: tuple[str, int] | None = None


@dataclass(frozen=True, kw_only=True)
class Step:
    flags: frozenset[str] = frozenset()
    # generic: `mesos remove web`; qualified: `mesos remove marathon:web`; own: `mesos app remove web`
    spelling: str = "generic"
    # A variable that was exported for some other command.
    stray: tuple[str, str] | None = None


@dataclass(frozen=True)
class Deploy(Step):
    file: File
    from_stdin: bool = False


@dataclass(frozen=True)
class Change(Step):
    verb: str  # stop, restart, scale, rollback or remove
    kind: str
    names: tuple[str, ...]
    instances: int | None = None


@dataclass(frozen=True)
class RunJob(Step):
    name: str


@dataclass(frozen=True)
class KillJob(Step):
    name: str


@dataclass(frozen=True)
class Backup(Step):
    unit: str


@dataclass(frozen=True)
class Restore(Step):
    unit: str
    # The service whose newest backup the command names.
    source: str | None


@dataclass(frozen=True)
class Replace(Step):
    unit: str


@dataclass(frozen=True)
class Move(Step):
    unit: str


@dataclass(frozen=True)
class DestroyVolume(Step):
    """Destroys a volume of the unit that no task uses."""

    unit: str


@dataclass(frozen=True)
class Drain(Step):
    agent: int


@dataclass(frozen=True)
class Reactivate(Step):
    agent: int


@dataclass(frozen=True)
class PutSecret(Step):
    value: str


@dataclass(frozen=True)
class RemoveSecret(Step):
    pass


@dataclass(frozen=True)
class Probe(Step):
    """Runs a script that records its arguments, its input and its directory."""

    command: str  # run or batch
    # line: one word for the shell; dashes: several words after `--`; inline: `-- sh -c SCRIPT`; bare: without `--`
    quoting: str
    arguments: tuple[str, ...] = ()
    status: int = 0
    tasks: int = 1
    collects: bool = False
    # The third task writes no result.
    omits_a_result: bool = False
    # How the command gets text on its standard input: from a pipe, from a file, or not at all.
    input: str | None = None


@dataclass(frozen=True)
class SubmitEndless(Step):
    tasks: int


@dataclass(frozen=True)
class ChangeBatch(Step):
    verb: str  # stop, restart or remove
    jobs: tuple[int, ...]


@dataclass(frozen=True)
class Get(Step):
    job: int


@dataclass(frozen=True)
class LoseResult(Step):
    """Deletes the collected files in the sandbox of a job's first task, as an agent with a full disk does."""

    job: int


@dataclass(frozen=True)
class WriteOwnFile(Step):
    """Writes a local file that has the name of a result."""
