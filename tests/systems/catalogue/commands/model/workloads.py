"""Deploys and verbs of apps, pods, groups, stacks and scheduled jobs: docs/workloads.md and the page of each kind."""

from dataclasses import replace

from ..steps import CHILD_JOB, DEPENDENT, ENDLESS_JOB, GOOD, PARENT_JOB, has_volume, workload_of
from .state import FAILURE, REFUSAL, SUCCESS, Workload, one_after_another, succeeded, unchanged


def deploy(state, step):
    file = step.file
    if file.flaw or (file.name == CHILD_JOB and PARENT_JOB not in state.workloads):
        return [unchanged(state)]
    if "--dry-run" in step.flags:
        return [unchanged(state, SUCCESS), *refusal_while_failing(state, file.name)]
    if file.kind == "job":
        return [deploy_job(state, file)]
    if file.kind == "group":
        return deploy_group(state, file, step.flags)
    return deploy_with_consent(state, file, step.flags)


def refusal_while_failing(state, name):
    """The deployment of broken code may still lock its app, which then needs --force."""
    apps = [each for key, each in state.workloads.items() if name in (key, key.partition("/")[0]) and each.kind != "stack"]
    return [unchanged(state)] if any(app.is_broken for app in apps) else []


def deploy_job(state, file):
    outcome = succeeded(state)
    outcome.state.workloads[file.name] = Workload("job", [file], {file.name: 1}, has_parent=file.name == CHILD_JOB)
    outcome.is_eventual = file.name == ENDLESS_JOB
    return outcome


def deploy_with_consent(state, file, flags):
    outcomes = release(succeeded(state), file.name, file)
    workload = state.workloads.get(file.name)
    if workload and file.kind == "stack" and file.code == GOOD and file != workload.file and "--detach" in flags:
        for outcome in outcomes:
            outcome.state.workloads[file.name].fallback_scale = dict(workload.scale)
    omitted = set(workload.scale) - set(dict(file.units)) if workload else set()
    if not omitted or "--yes" in flags:
        return outcomes
    stops_tasks = any(state.running()[unit] for unit in omitted)
    return [unchanged(state, FAILURE), *([] if stops_tasks else outcomes)]


def deploy_group(state, file, flags):
    omitted = [name for name in state.workloads if name.startswith(f"{file.name}/") and name not in dict(file.units)]
    refusals = []
    for name in omitted:
        needed = "--destroy-data" if has_volume(name) else "--yes"
        if needed in flags:
            continue
        refusals = [unchanged(state, FAILURE)]
        # An app that has never written anything may have no volume yet.
        if state.owned[name] or "--yes" not in flags:
            return refusals

    outcomes = [succeeded(state)]
    for unit, instances in file.units:
        app = app_of_group(file, unit, instances)
        outcomes = [following for outcome in outcomes for following in release(outcome, unit, app)]
    if not omitted:
        return refusals + outcomes

    # Omitted apps go last, so a deployment that fails leaves them their tasks and data.
    failures = [outcome.copy() for outcome in outcomes if outcome.statuses == FAILURE]
    if failures and not only_removes(state, file):
        return refusals + failures
    for outcome in outcomes:
        for name in omitted:
            del outcome.state.workloads[name]
            outcome.state.owned[name] = 0
            outcome.loses.add(name)
    return refusals + outcomes


def app_of_group(file, unit, instances):
    return replace(file, kind="app", name=unit, units=((unit, instances),))


def only_removes(state, file):
    """Whether a group's file leaves nothing to prove: each of its apps has its code already, and gets no more instances."""
    for unit, instances in file.units:
        old = state.workloads.get(unit)
        app = app_of_group(file, unit, instances)
        if old is None or old.file != app or scale_after(old, app)[unit] > old.wanted().get(unit, 0):
            return False
    return True


def scale_after(workload, file):
    """An app keeps its scale if the file has none. A service keeps it until the file's number changes."""
    scale = {}
    for unit, instances in file.units:
        if workload is None or unit not in workload.scale:
            keeps_scale = False
        elif file.kind == "stack":
            keeps_scale = (dict(workload.file.units)[unit] or 1) == (instances or 1)
        else:
            keeps_scale = instances is None
        scale[unit] = workload.scale[unit] if keeps_scale else instances or 1
    return scale


def release(outcome, name, file):
    """Deploys the file of an app, pod or stack. That starts a stopped one."""
    old = outcome.state.workloads.get(name)
    new = Workload(file.kind, [file], scale_after(old, file))
    if old:
        # Broken code is nothing to go back to.
        earlier = [each for each in old.releases if each.code == GOOD]
        new.releases = earlier if earlier and earlier[-1] == file else [*earlier, file]
        new.failures = old.failures + ([old.file] if old.is_broken else [])

    if new.is_broken and new.wanted():
        return release_broken(outcome, name, old, new)
    outcome.state.workloads[name] = new
    if old and old.file != file:
        outcome.renewed |= set(new.scale)
    return [outcome] if old else with_or_without_kept_volumes(outcome, name)


def release_broken(outcome, name, old, new):
    outcome.failing()
    stays = outcome.copy()
    stays.state.workloads[name] = new
    if old is None:
        outcomes = with_or_without_kept_volumes(stays, name)
        if "/" not in name:
            return outcomes
        # The rollback of a group removes the apps that it has added, but only stops those with volumes.
        if not has_volume(name):
            return [*outcomes, outcome]
        stopped = stays.copy()
        stopped.state.workloads[name].is_stopped = True
        return [*outcomes, outcome, *with_or_without_kept_volumes(stopped, name)]
    if old.is_broken or not old.wanted():
        # No working instance is at stake, so the scheduler need not go back.
        return [stays, outcome]
    # The old instances stay, unless they hold a volume or the file has asked for fewer.
    outcome.touched |= {unit for unit, count in old.scale.items() if has_volume(unit) or new.scale.get(unit, 0) < count}
    return [outcome]


def with_or_without_kept_volumes(outcome, name):
    """A new app may take the volumes of a removed one, or leave them for `volumes adopt`."""
    if not outcome.state.spare[name]:
        return [outcome]
    adopting = outcome.copy()
    adopting.state.owned[name] = adopting.state.spare.pop(name)
    return [adopting, outcome]


def change(state, step, on_drained_agent):
    def change_one(outcome, name):
        before = outcome.copy().state
        workload = outcome.state.workloads.get(workload_of(name))
        if workload is None:
            return change_missing(outcome, name, step)
        is_destroyed = step.verb == "remove" and "--destroy-data" in step.flags
        if is_destroyed and name in {workload_of(unit) for unit in on_drained_agent}:
            return [unchanged(before, FAILURE)]
        if "." in name and name not in workload.scale:
            return [unchanged(before)]
        if breaks_dependent(before, name, step) and "--yes" not in step.flags:
            return [unchanged(before, FAILURE)]
        verbs = JOB_VERBS if workload.kind == "job" else VERBS
        outcomes = verbs[step.verb](outcome, workload, name, step) if step.verb in verbs else [unchanged(before)]
        if workload.is_broken and workload.wanted() and step.verb in ("restart", "scale"):
            outcomes = [*(each if each.is_refusal else each.failing() for each in outcomes), unchanged(before).failing()]
        return outcomes + refusal_while_failing(before, name)

    return one_after_another(state, step.names, change_one)


def breaks_dependent(state, name, step):
    dependent = state.workloads.get(DEPENDENT)
    if dependent is None or not dependent.wanted() or name not in dependent.file.dependencies:
        return False
    return bool(state.workloads[name].wanted()) and (step.verb in ("stop", "remove") or step.instances == 0)


def change_missing(outcome, name, step):
    refusal = unchanged(outcome.state)
    if step.verb == "remove" and "--destroy-data" in step.flags and outcome.state.spare[name]:
        destroy_data(outcome, name)
        return [refusal, outcome]
    return [refusal]


def stop(outcome, workload, name, step):
    workload.is_stopped = True
    return [outcome]


def restart(outcome, workload, name, step):
    refusal = unchanged(outcome.state)
    units = {name} if "." in name else set(workload.scale)
    has_no_tasks = not units & set(workload.wanted())
    workload.is_stopped = workload.is_removed = False
    outcome.renewed |= units
    may_refuse = has_no_tasks and ("." in name or not workload.wanted())
    return [outcome, *([refusal] if may_refuse else [])]


def scale(outcome, workload, name, step):
    if workload.kind == "stack":
        refusal = unchanged(outcome.state)
        workload.scale[name] = step.instances
        return [outcome, *([refusal] if workload.is_stopped else [])]
    workload.is_stopped = step.instances == 0
    if step.instances:
        workload.scale[name] = step.instances
    return [outcome]


def rollback(outcome, workload, name, step):
    """Goes back to the code before. An app keeps its scale, and a service does unless the two files' numbers differ."""
    refusal = unchanged(outcome.state)
    attempts = []
    if workload.failures and workload.kind != "stack":
        # An app goes back one version, also to one that never worked. That fails as its deploy did.
        attempt = outcome.copy().failing()
        if has_volume(name):
            attempt.touched.add(name)
        attempts.append(attempt)
    if len(workload.releases) == 1:
        return [refusal, *attempts]
    present_scale = workload.scale
    if workload.kind == "stack":
        workload.scale = scale_after(workload, workload.releases[-2])
    workload.releases.pop()
    outcome.renewed |= set(workload.scale)
    fallback_scale, workload.fallback_scale = workload.fallback_scale, None
    outcomes = [outcome, *attempts]
    if fallback_scale and fallback_scale.keys() == workload.scale.keys():
        # The update may not have finished.
        unfinished = outcome.copy()
        unfinished.state.workloads[name].scale = fallback_scale
        outcomes.append(unfinished)
    if workload.kind == "stack" and workload.is_stopped:
        started = outcome.copy()
        started.state.workloads[name].is_stopped = False
        outcomes += [started, refusal]
    elif set(present_scale) - set(workload.scale) and "--yes" not in step.flags:
        # It stops a service that the earlier revision lacks.
        outcomes.append(refusal)
    return outcomes


def remove(outcome, workload, name, step):
    state = outcome.state
    if "--destroy-data" in step.flags:
        del state.workloads[name]
        outcomes = [outcome]
        if workload.kind != "stack" and state.spare[name]:
            # The volumes of an earlier app with this name need not count as this one's.
            keeping = outcome.copy()
            keeping.state.owned[name] = 0
            keeping.loses.add(name)
            outcomes.append(keeping)
        destroy_data(outcome, name)
        return outcomes
    if workload.kind != "stack":
        del state.workloads[name]
        state.spare[name] += state.owned.pop(name, 0)
        return [outcome]
    workload.is_stopped = workload.is_removed = True
    # Only a service with volumes keeps a scale that was set by hand.
    workload.scale |= {unit: instances or 1 for unit, instances in workload.file.units if not has_volume(unit)}
    return with_or_without_record(outcome, name)


def with_or_without_record(outcome, name):
    """A stack that was removed stays on record for as long as it has volumes."""
    state = outcome.state
    workload = state.workloads.get(name)
    if not (workload and workload.is_removed and workload.is_stopped):
        return [outcome]
    if any(workload_of(unit) == name for unit in state.owned + state.spare):
        return [outcome]
    forgotten = outcome.copy()
    del forgotten.state.workloads[name]
    forgotten.state.passwords.pop(name, None)
    return [outcome, forgotten]


def destroy_data(outcome, name):
    state = outcome.state
    for unit in state.owned + state.spare:
        if workload_of(unit) == name:
            state.owned[unit] = state.spare[unit] = 0
            outcome.loses.add(unit)
    if name in state.passwords:
        state.destroyed_passwords.add(state.passwords.pop(name))


def enable_job(outcome, workload, name, step):
    if not workload.is_stopped:
        return [unchanged(outcome.state, SUCCESS | REFUSAL)]
    workload.is_stopped = False
    outcome.is_eventual = True
    return [outcome]


def remove_job(outcome, workload, name, step):
    refusal = unchanged(outcome.state, FAILURE)
    del outcome.state.workloads[name]
    child = outcome.state.workloads.get(CHILD_JOB)
    if name != PARENT_JOB or child is None or not child.has_parent:
        return [outcome]
    was_stopped = child.is_stopped
    child.is_stopped = True
    child.has_parent = False
    if "--yes" in step.flags:
        return [outcome]
    return [refusal, *([outcome] if was_stopped else [])]


def run_job(state, step):
    job = state.workloads.get(step.name)
    if job is None:
        return [unchanged(state)]
    outcome = succeeded(state)
    outcome.ran = step.name
    if "--wait" not in step.flags:
        # The outcome of submitting a run is that it is stored.
        outcome.is_eventual = True
    elif job.file.code != GOOD:
        outcome.statuses = FAILURE
    return [outcome, *([unchanged(state)] if job.is_stopped else [])]


def kill_job(state, step):
    if step.name not in state.workloads:
        return [unchanged(state)]
    if state.workloads[step.name].is_stopped:
        return [unchanged(state, SUCCESS | REFUSAL)]
    outcome = succeeded(state)
    outcome.renewed.add(step.name)
    # The next run is due soon.
    outcome.is_eventual = True
    return [outcome]


VERBS = {"stop": stop, "restart": restart, "scale": scale, "rollback": rollback, "remove": remove}
JOB_VERBS = {"stop": stop, "restart": enable_job, "remove": remove_job}
