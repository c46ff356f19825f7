"""Compares an outcome of the model with the world before and after a step."""

from .files import INPUT, SECRET, result_text
from .steps import ENDLESS_JOB, has_volume, workload_of


def differences(outcome, before, after):
    """How the cluster differs from the outcome. While it differs, the story cannot go on."""
    return [
        *task_differences(outcome, before, after),
        *data_differences(outcome, before, after),
        *stored_differences(outcome, before, after),
    ]


def task_differences(outcome, before, after):
    state = outcome.state
    running = state.running()
    for unit in sorted({*running, *(task.unit for task in after.tasks)}):
        old, new = before.tasks_of(unit), after.tasks_of(unit)
        if len(new) != running[unit]:
            yield f"{unit} has {len(new)} working tasks, not {running[unit]}"
        elif unit in outcome.renewed:
            if old & new:
                yield f"{unit} still has an old task"
        elif unit not in outcome.touched and len(old & new) < min(len(old), len(new)):
            yield f"a task of {unit} was replaced"

        workload = state.workloads.get(workload_of(unit))
        # A job's run that has begun keeps its version.
        tasks = new - old if unit == ENDLESS_JOB else new
        if workload and (wrong := {task.version for task in tasks} - {workload.file.version}):
            yield f"{unit} runs v{min(wrong)}, not v{workload.file.version}"
        elif workload and workload.file.uses_secret and any(task.secret != state.secret for task in new - old):
            yield f"a new task of {unit} lacks the secret's value"

    if any(task.agent == state.drained for task in after.tasks):
        yield "the drained agent has a task"
    if outcome.moved and agents(before, outcome.moved) == agents(after, outcome.moved):
        yield f"{outcome.moved} has not moved"
    if outcome.ran and len(after.runs.get(outcome.ran, [])) == len(before.runs.get(outcome.ran, [])):
        yield f"the job {outcome.ran} has not run"


def agents(world, unit):
    return sorted(task.agent for task in world.tasks_of(unit))


def data_differences(outcome, before, after):
    state = outcome.state
    expected = state.owned + state.spare
    for unit in sorted({*expected, *(volume.unit for volume in before.volumes + after.volumes)}):
        if unit not in outcome.loses and before.records_of(unit) - after.records_of(unit):
            yield f"data of {unit} is gone"
        elif len(after.volumes_of(unit)) != expected[unit]:
            yield f"{unit} has {len(after.volumes_of(unit))} volumes with data, not {expected[unit]}"
    if outcome.restored:
        unit, backup = outcome.restored
        records = {record for volume in after.volumes_of(unit) if volume.is_used for record in volume.records}
        if not records & backup.records:
            yield f"{unit} lacks the data of the backup"
        if records & (before.records_of(unit) - backup.records):
            yield f"{unit} has data that the backup has not"


def stored_differences(outcome, before, after):
    state = outcome.state
    expected = {*state.workloads, *(f"batch:{number}" for number, job in state.batch.items() if not job.is_removed)}
    if state.secret is not None:
        expected.add(SECRET)
    for name in sorted(after.stored.keys() - expected):
        yield f"{name} is stored"
    for name in sorted(expected - after.stored.keys()):
        yield f"{name} is not stored"
    for name, workload in state.workloads.items():
        if workload.kind == "job" and workload.is_stopped != (name in after.disabled_jobs):
            yield f"the job {name} is {'enabled' if workload.is_stopped else 'disabled'}"
    if outcome.is_refusal:
        for name in sorted((before.stored.keys() & after.stored.keys()) - broken(state)):
            if before.stored[name] != after.stored[name]:
                yield f"the definition of {name} has changed"


def broken(state):
    return {name for name, workload in state.workloads.items() if workload.is_broken}


def unfinished(outcome, world):
    """The changes that a scheduler is still working on, but for those that cannot end."""
    waiting = {workload_of(unit) for unit in outcome.state.away}
    # A group's apps share one deployment.
    groups = {name.partition("/")[0] for name in broken(outcome.state)}
    failing = {name for name in world.busy if name.partition("/")[0] in groups}
    # A deployment of broken code does end if Marathon rolls it back, which also brings back the apps that it has removed.
    endless = waiting | (failing - world.may_roll_back)
    return [f"{name} is still changing" for name in sorted(world.busy - endless)]


def side_effects(outcome, step, before, after):
    """The faults of a step after which the cluster is still as the model says."""
    state = outcome.state
    for name, text in sorted(before.local_files.items()):
        if after.local_files.get(name) != text:
            yield f"the local file {name} was overwritten"
    if outcome.fetched:
        results = {result_text(outcome.fetched, index + 1) for index in range(state.batch[outcome.fetched].tasks)}
        if results - set(after.local_files.values()):
            yield f"a result of job {outcome.fetched} was not copied"
    if outcome.ran and after.runs[outcome.ran][-1] != state.workloads[outcome.ran].file.version:
        yield f"the job {outcome.ran} ran v{after.runs[outcome.ran][-1]}"
    for stack, password in after.passwords.items() - before.passwords.items():
        if password in state.destroyed_passwords:
            yield f"{stack} has the password of a stack that was destroyed"
        elif state.passwords.get(stack, password) != password:
            yield f"{stack} has a new password"
    if outcome.probed:
        yield from probe_faults(step, after.probes)
    elif after.probes.keys() - before.probes.keys():
        yield "the script ran"


def probe_faults(step, records):
    if len(records) != step.tasks:
        yield f"the script ran in {len(records)} tasks, not {step.tasks}"
    if wrong := {record.arguments for record in records.values()} - {step.arguments}:
        yield f"the script got the arguments {list(min(wrong))}"
    if step.input and any(record.input != INPUT for record in records.values()):
        yield "the script did not get the input"
    if any(record.scratch != f"{index}\n" for index, record in records.items()):
        yield "tasks have shared a directory"


def outages(outcome, before, gaps):
    """An instance without a volume stays until its successor is up. `gaps` has the units that had no task for a while."""
    running = outcome.state.running()
    for unit in sorted(gaps):
        if before.tasks_of(unit) and running[unit] and not has_volume(unit) and unit != ENDLESS_JOB:
            yield f"{unit} had no task for a while"
