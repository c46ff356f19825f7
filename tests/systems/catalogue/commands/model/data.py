"""Backups, volumes, drains and secrets: docs/service-backups.md, services.md, operating.md and secrets.md."""

from collections import Counter

from ..steps import has_volume, workload_of
from .state import FAILURE, REFUSAL, SUCCESS, Backup, Origin, StackId, succeeded, unchanged
from .workloads import with_or_without_record


def backup(state, step, world):
    instances = state.running()[step.unit]
    if not instances:
        return without_instances(state, step.unit)
    has_hooks = state.workloads[workload_of(step.unit)].file.has_hooks
    if not has_hooks and "--stop" not in step.flags:
        return [unchanged(state)]
    outcome = succeeded(state)
    previous = state.backups.get(step.unit)
    outcome.state.backups[step.unit] = Backup(
        instances,
        frozenset(world.records_of(step.unit)),
        origin_of(state, step.unit),
        has_volumes=not has_hooks,
        earlier=previous.earlier | {previous.origin} if previous else frozenset(),
    )
    if "--stop" in step.flags:
        outcome.touched.add(step.unit)
    outcome.state.emptied.discard(step.unit)
    # Backups wait for a restore, unless another instance has the data, or the stack has never used backups.
    may_wait = step.unit in state.emptied and "--yes" not in step.flags
    return [outcome, *([unchanged(state)] if may_wait else [])]


def origin_of(state, unit):
    name = workload_of(unit)
    stack = StackId(name, state.incarnations[name])
    return Origin(stack, state.restored_data.get(unit, stack))


def end_incarnations(before, after):
    """Once a stack is no longer on record, the next one with its name is another stack."""
    for name, workload in before.workloads.items():
        if workload.kind == "stack" and name not in after.workloads:
            after.incarnations[name] += 1
            after.restored_data = {unit: data for unit, data in after.restored_data.items() if workload_of(unit) != name}


def without_instances(state, unit):
    """A missing service is refused. The manual does not say what happens to one that does not run."""
    return [] if workload_of(unit) in state.workloads else [unchanged(state)]


def restore(state, step):
    instances = state.running()[step.unit]
    if not instances:
        return without_instances(state, step.unit)
    # Another stack's backup must be named.
    saved = state.backups.get(step.source or step.unit)
    if saved is None or "--destroy-data" not in step.flags:
        return [unchanged(state)]
    if step.source is None and saved.needs_its_name:
        return [unchanged(state, FAILURE)]
    if saved.instances != instances and not state.workloads[workload_of(step.unit)].file.has_hooks:
        return [unchanged(state)]
    outcome = succeeded(state)
    outcome.renewed.add(step.unit)
    outcome.loses.add(step.unit)
    outcome.restored = step.unit, saved
    if saved.has_volumes:
        outcome.state.restored_data[step.unit] = saved.origin.data
    else:
        outcome.state.restored_data.pop(step.unit, None)
    outcome.state.emptied.discard(step.unit)
    return [outcome]


def replace(state, step):
    instances = state.running()[step.unit]
    if not instances:
        return without_instances(state, step.unit)
    if "--force" not in step.flags:
        return [unchanged(state)]
    outcome = succeeded(state)
    outcome.touched.add(step.unit)
    outcome.state.emptied.add(step.unit)
    if "--destroy-data" in step.flags:
        outcome.loses.add(step.unit)
        return [outcome]
    # The only instance has the only copy of the data.
    if instances == 1 and "--yes" not in step.flags:
        return [unchanged(state, FAILURE)]
    outcome.state.spare[step.unit] += 1
    return [outcome]


def move(state, step):
    if not state.running()[step.unit]:
        return without_instances(state, step.unit)
    outcome = succeeded(state)
    outcome.touched.add(step.unit)
    outcome.moved = step.unit
    return [outcome]


def destroy_volume(state, step, world):
    """The command names its effect, so it needs no flag."""
    workload = state.workloads.get(workload_of(step.unit))
    if not world.idle_volumes(step.unit) or (workload and workload.is_broken):
        return []
    outcomes = []
    if state.spare[step.unit]:
        outcomes.append(succeeded(state))
        outcomes[-1].state.spare[step.unit] -= 1
    if state.owned[step.unit] > state.running()[step.unit]:
        outcomes.append(succeeded(state))
        outcomes[-1].state.owned[step.unit] -= 1
    for outcome in outcomes:
        outcome.loses.add(step.unit)
        outcome.state.emptied.add(step.unit)
    return [each for outcome in outcomes for each in with_or_without_record(outcome, workload_of(step.unit))]


def drain(state, step, world):
    # With both agents drained, or with broken code, a drain waits for its deadline.
    if state.drained is not None or any(workload.is_broken for workload in state.workloads.values()):
        return []
    units = [task.unit for task in world.tasks if task.agent == step.agent]
    cannot_move = Counter(unit for unit in units if has_volume(unit))
    has_pinned = any(state.workloads[workload_of(unit)].file.is_pinned for unit in units if not has_volume(unit))
    if (cannot_move or has_pinned) and "--yes" not in step.flags:
        return [unchanged(state, FAILURE)]
    if has_pinned:
        # That task runs until the deadline.
        return []
    outcome = succeeded(state)
    outcome.state.drained = step.agent
    outcome.state.away = cannot_move
    outcome.touched |= {unit for unit in units if not has_volume(unit)}
    return [outcome]


def reactivate(state, step):
    if state.drained != step.agent:
        return [unchanged(state, SUCCESS | REFUSAL)]
    outcome = succeeded(state)
    outcome.state.drained = None
    outcome.state.away = Counter()
    # The command names only the agent. Its instances return afterwards.
    outcome.is_eventual = True
    return [outcome]


def put_secret(state, step):
    outcome = succeeded(state)
    outcome.state.secret = step.value
    return [outcome]


def remove_secret(state, step):
    if state.secret is None:
        return [unchanged(state)]
    outcome = succeeded(state)
    outcome.state.secret = None
    users = [workload for workload in state.workloads.values() if workload.file.uses_secret]
    if not users or "--yes" in step.flags:
        return [outcome]
    all_are_stopped = all(user.is_stopped or not any(user.scale.values()) for user in users)
    return [unchanged(state, FAILURE), *([outcome] if all_are_stopped else [])]
