"""Batch jobs and `mesos run`: docs/batch.md, batch-files.md and reference/run.md."""

from ..files import result_name, result_text
from .state import FAILURE, REFUSAL, SUCCESS, BatchJob, one_after_another, succeeded, unchanged

# `mesos run` exits with this if it starts no task.
NOT_STARTED = 125


def probe(state, step, world):
    """Each word and the input reach the script, or the command is refused."""
    has_options = step.quoting == "bare" and any(word.startswith("-") for word in step.arguments)
    refusals = [unchanged(state, REFUSAL | {NOT_STARTED})] if has_options or step.input else []
    outcome = succeeded(state)
    outcome.probed = True
    if step.command == "run":
        outcome.statuses = frozenset({step.status})
        return [outcome, *refusals]

    number = len(state.batch) + 1
    job = outcome.state.batch[number] = BatchJob(step.tasks, has_results=step.collects and step.status == 0)
    job.lacks_a_result = step.collects and (step.status != 0 or (step.omits_a_result and step.tasks == 3))
    if "--wait" not in step.flags:
        outcome.is_eventual = True
    elif step.status != 0:
        outcome.statuses = FAILURE
    elif job.has_results:
        if has_name_conflict(number, job, world):
            refusals.append(unchanged(state))
        return [*fetch(outcome, number, world), *refusals]
    return [outcome, *refusals]


def has_name_conflict(number, job, world):
    results = {result_name(index): result_text(number, index) for index in range(1, job.tasks + 1)}
    return any(world.local_files.get(name, text) != text for name, text in results.items())


def fetch(outcome, number, world):
    """A result whose name is taken gets another name, or the command fails."""
    job = outcome.state.batch[number]
    failure = outcome.copy()
    failure.statuses = FAILURE
    may_fail = job.has_lost_a_result or has_name_conflict(number, job, world)
    job.is_fetched = True
    if job.lacks_a_result:
        # Whatever there is may have been copied.
        outcome.statuses = FAILURE
        return [outcome, failure]
    outcome.fetched = number
    return [outcome, *([failure] if may_fail else [])]


def submit_endless(state, step):
    outcome = succeeded(state)
    outcome.state.batch[len(state.batch) + 1] = BatchJob(step.tasks, is_endless=True, is_running=True)
    outcome.is_eventual = True
    return [outcome]


def stored_job(state, number):
    job = state.batch.get(number)
    return None if job is None or job.is_removed else job


def get(state, step, world):
    job = stored_job(state, step.job)
    if job is None:
        return [unchanged(state)]
    if not job.has_results:
        return [unchanged(state, FAILURE if job.lacks_a_result else SUCCESS | REFUSAL)]
    return fetch(succeeded(state), step.job, world)


def lose_result(state, step):
    job = stored_job(state, step.job)
    if job is None or not job.has_results:
        return []
    outcome = succeeded(state)
    outcome.state.batch[step.job].has_lost_a_result = True
    return [outcome]


def change(state, step):
    def change_one(outcome, number):
        job = stored_job(outcome.state, number)
        refusal = unchanged(outcome.state)
        if job is None:
            return [refusal]
        if step.verb == "remove":
            return remove(outcome, job, step.flags)
        if not job.is_endless:
            # Nothing is left to cancel. A retry would run the script of another step.
            return [outcome, refusal] if step.verb == "stop" else []
        is_needless = job.is_running == (step.verb == "restart")
        job.is_running = step.verb == "restart"
        outcome.is_eventual |= job.is_running
        return [outcome, *([refusal] if is_needless else [])]

    return one_after_another(state, step.jobs, change_one)


def remove(outcome, job, flags):
    refusal = unchanged(outcome.state, FAILURE)
    if job.is_running:
        return [refusal]
    job.is_removed = True
    if "--destroy-data" in flags:
        return [outcome]
    if job.has_results:
        return [outcome] if job.is_fetched else [refusal]
    # The output of its tasks, and the files of failed ones, may count as results too.
    return [outcome, refusal]
