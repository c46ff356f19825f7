"""The outcomes that the manual allows for a step.

- A command exits with 0 only if what it asks for holds, unless it has --detach.
- To stop or remove what its words do not name, it needs --yes. To destroy data, it needs --destroy-data.
- Each word and member is applied, or the command is refused. A refusal changes nothing.

Where the manual leaves a choice, a step has several outcomes, and the story goes on from each that matches.
"""

from dataclasses import replace

from .. import steps
from . import batch, data, workloads
from .state import FAILURE, SUCCESS, succeeded, unchanged


def outcomes(state, step, world):
    """Returns no outcome for a step that the story must leave out."""
    if step.stray == steps.DRY_RUN:
        if not isinstance(step, steps.Deploy):
            return [unchanged(state)]
        step = replace(step, flags=step.flags | {"--dry-run"})
    if would_stall(state, step):
        return []
    allowed = allowed_by_rules(state, step, world)
    if "--detach" in step.flags:
        allowed += [detached(outcome) for outcome in allowed if outcome.is_eventual and outcome.statuses == FAILURE]
        for outcome in allowed:
            outcome.is_eventual |= not outcome.is_refusal
    if steps.SHORT_TIMEOUT in step.flags:
        # The command may give up waiting, but nothing is undone.
        allowed += [outcome.copy().failing() for outcome in allowed if not outcome.is_refusal]
    for outcome in allowed:
        outcome.state.create_volumes()
        data.end_incarnations(state, outcome.state)
    return allowed


def detached(failure):
    outcome = failure.copy()
    outcome.statuses = SUCCESS
    return outcome


def would_stall(state, step):
    """Whether the step may start a task that lacks its secret, agent or resources. Such a command waits for minutes."""
    match step:
        case steps.Deploy(file):
            starts = [file]
            units = [unit for unit, _ in file.units]
        case steps.Change(verb=verb, names=units) if verb not in ("stop", "remove"):
            starts = []
        case steps.RunJob(unit) | steps.KillJob(unit) | steps.Backup(unit) | steps.Restore(unit) | steps.Replace(unit):
            starts, units = [], [unit]
        case steps.Move() | steps.Drain() | steps.Reactivate():
            starts, units = [], []
        case _:
            return False
    files = starts + [file for workload in state.workloads.values() for file in workload.releases]
    if state.secret is None and any(file.uses_secret for file in files):
        return True
    if units and state.drained == steps.PINNED_AGENT and any(file.is_pinned for file in files):
        return True
    if waits_for_resources(state, step, units):
        return True
    with_volumes = {steps.workload_of(unit) for unit in state.owned + state.spare}
    return state.drained is not None and any(steps.workload_of(unit) in with_volumes for unit in units)


def waits_for_resources(state, step, units):
    names = {steps.workload_of(unit) for unit in units}
    existing = [workload for name, workload in state.workloads.items() if name in names]
    if isinstance(step, steps.Deploy):
        # As an update, it would lock the workload for the rest of the story.
        return step.file.code == steps.TOO_BIG and bool(existing)
    if isinstance(step, steps.Change) and step.verb == "rollback":
        return any(file.code == steps.TOO_BIG for app in existing if app.kind != "stack" for file in app.failures)
    return "--detach" not in step.flags and any(workload.file.code == steps.TOO_BIG for workload in existing)


def on_drained_agent(state, world):
    """The units that have a volume which cannot be destroyed now."""
    return {volume.unit for volume in world.volumes if volume.agent == state.drained}


def allowed_by_rules(state, step, world):
    match step:
        case steps.Deploy():
            outcomes = workloads.deploy(state, step)
            if step.file.kind == "stack":
                return outcomes
            return [unchanged(state, FAILURE) if each.loses & on_drained_agent(state, world) else each for each in outcomes]
        case steps.Change():
            return workloads.change(state, step, on_drained_agent(state, world))
        case steps.RunJob():
            return workloads.run_job(state, step)
        case steps.KillJob():
            return workloads.kill_job(state, step)
        case steps.Backup():
            return data.backup(state, step, world)
        case steps.Restore():
            return data.restore(state, step)
        case steps.Replace():
            return data.replace(state, step)
        case steps.Move():
            return data.move(state, step)
        case steps.DestroyVolume():
            return data.destroy_volume(state, step, world)
        case steps.Drain():
            return data.drain(state, step, world)
        case steps.Reactivate():
            return data.reactivate(state, step)
        case steps.PutSecret():
            return data.put_secret(state, step)
        case steps.RemoveSecret():
            return data.remove_secret(state, step)
        case steps.Probe():
            return batch.probe(state, step, world)
        case steps.SubmitEndless():
            return batch.submit_endless(state, step)
        case steps.ChangeBatch():
            return batch.change(state, step)
        case steps.Get():
            return batch.get(state, step, world)
        case steps.LoseResult():
            return batch.lose_result(state, step)
        case steps.WriteOwnFile():
            return [succeeded(state)]
    raise AssertionError(f"the model has no rule for {step}")
