"""The model's state, and the outcome of a step."""

from collections import Counter
from copy import deepcopy
from dataclasses import dataclass, field

from ..steps import ENDLESS_JOB, GOOD, File, has_volume

SUCCESS = frozenset({0})
FAILURE = frozenset({1})
# Wrong usage exits with 2.
REFUSAL = frozenset({1, 2})


@dataclass
class Workload:
    kind: str
    # The files that a rollback can reach. The last is the present one.
    releases: list[File]
    # The instances of each unit. A stop keeps them, for the next start.
    scale: dict[str, int]
    # Earlier files that stayed for a while although they did not work.
    failures: list[File] = field(default_factory=list)
    # The scale before a stack's update that nobody has waited for.
    fallback_scale: dict[str, int] | None = None
    is_stopped: bool = False
    is_removed: bool = False
    has_parent: bool = False

    @property
    def file(self):
        return self.releases[-1]

    @property
    def is_broken(self):
        return self.kind != "job" and self.file.code != GOOD

    def wanted(self):
        """The instances that the scheduler tries to run, for each unit."""
        if self.is_stopped or (self.kind == "job" and self.file.name != ENDLESS_JOB):
            return {}
        return {unit: instances for unit, instances in self.scale.items() if instances}


@dataclass
class BatchJob:
    tasks: int
    is_endless: bool = False
    is_running: bool = False
    has_results: bool = False
    # A task has failed, or has written no result.
    lacks_a_result: bool = False
    is_fetched: bool = False
    has_lost_a_result: bool = False
    is_removed: bool = False


@dataclass(frozen=True)
class StackId:
    name: str
    incarnation: int


@dataclass(frozen=True)
class Origin:
    """The stack that has made a backup, and the one whose data it has. They differ after a restore of another's volumes."""

    stack: StackId
    data: StackId


@dataclass
class Backup:
    instances: int
    records: frozenset[str]
    origin: Origin
    # Hooks have not made it.
    has_volumes: bool
    # The origins of the unit's earlier backups.
    earlier: frozenset[Origin]

    @property
    def needs_its_name(self):
        """Whether another stack of the same name has left a backup of other data."""
        return any(other.stack != self.origin.stack and other.data != self.origin.data for other in self.earlier)


@dataclass
class State:
    workloads: dict[str, Workload] = field(default_factory=dict)
    # For each unit, the volumes with data that its instances own, and those that none owns.
    owned: Counter = field(default_factory=Counter)
    spare: Counter = field(default_factory=Counter)
    backups: dict[str, Backup] = field(default_factory=dict)
    # For each name, the number of stacks that had it and are no longer on record.
    incarnations: Counter = field(default_factory=Counter)
    # For each unit whose volumes were restored, the stack whose data they have.
    restored_data: dict[str, StackId] = field(default_factory=dict)
    # The units that have lost a volume since their last backup or restore.
    emptied: set[str] = field(default_factory=set)
    # The generated password of each stack, and those that have gone with a stack's data.
    passwords: dict[str, str] = field(default_factory=dict)
    destroyed_passwords: set[str] = field(default_factory=set)
    secret: str | None = None
    drained: int | None = None
    # For each unit, the instances that wait for the drained agent.
    away: Counter = field(default_factory=Counter)
    batch: dict[int, BatchJob] = field(default_factory=dict)

    def running(self):
        """The tasks with good code that must run, for each unit."""
        running = Counter({f"batch:{number}": job.tasks for number, job in self.batch.items() if job.is_running})
        for workload in self.workloads.values():
            if not workload.is_broken:
                running.update(workload.wanted())
        return running - self.away

    def create_volumes(self):
        """An instance gets a new volume only if its unit has none left."""
        for unit, instances in self.running().items():
            if has_volume(unit):
                self.owned[unit] = max(self.owned[unit], instances)


@dataclass
class Outcome:
    """One result that the manual allows. Whatever it does not mention must stay as it was."""

    state: State
    statuses: frozenset[int] = SUCCESS
    # The command may exit before this holds.
    is_eventual: bool = False
    # No stored definition may have changed.
    is_refusal: bool = False
    # The units whose tasks may be replaced, and those whose tasks must all be.
    touched: set[str] = field(default_factory=set)
    renewed: set[str] = field(default_factory=set)
    # The units that may lose data.
    loses: set[str] = field(default_factory=set)
    # The unit that now has the data of this backup.
    restored: tuple[str, Backup] | None = None
    # The unit that now has a task on another agent.
    moved: str | None = None
    # The job that has run once more.
    ran: str | None = None
    # The step's script has run.
    probed: bool = False
    # The batch job whose results are now in local files.
    fetched: int | None = None

    def copy(self):
        return deepcopy(self)

    def failing(self):
        """Marks a change that was accepted and then failed. The scheduler may still be undoing it."""
        self.statuses = FAILURE
        self.is_eventual = True
        return self


def unchanged(state, statuses=REFUSAL):
    return Outcome(deepcopy(state), statuses, is_refusal=True)


def succeeded(state):
    """An outcome that the caller then changes."""
    return Outcome(deepcopy(state))


def one_after_another(state, names, change):
    """A command with several names is refused, or applies to each. One that fails need not stop the others."""
    if len(names) == 1:
        return change(succeeded(state), names[0])
    outcomes = [succeeded(state)]
    for name in names:
        following = []
        for earlier in outcomes:
            for outcome in change(earlier.copy(), name):
                if outcome.is_refusal:
                    outcome = earlier.copy()
                    outcome.statuses = FAILURE
                following.append(outcome)
        outcomes = following
    return [unchanged(state), *outcomes]
