"""Tells a story on a cluster of its own, and shrinks one that fails."""

import os
import re
import shlex
import subprocess
import tempfile
import time
from dataclasses import dataclass, field, replace

from cluster import PROGRAM

from . import files, judge, model, spelling, steps
from .model.state import State, succeeded
from .observation import observe, processes
from .site import Site

# In seconds. Only a hang reaches it.
DEADLINE = int(os.environ.get("COMMANDS_DEADLINE", 240))
# How long a story that has failed waits for the outcome that the command should have awaited.
LATENESS = 20
POLL_INTERVAL = 0.3
# How long the cluster must stay as it is after the last step.
AFTERMATH = 2
# A command that has no use for one of these may refuse it.
OPTIONAL_FLAGS = ("--yes", "--destroy-data", "--wait", "--detach")


@dataclass
class Fault:
    step: steps.Step
    text: str
    output: str

    @property
    def kind(self):
        """What a shorter story must show to count as the same fault."""
        return type(self.step), re.sub(r"\d+", "N", self.text.partition(";")[0])


@dataclass
class Report:
    # The steps that were told, and a line for each.
    steps: list = field(default_factory=list)
    lines: list[str] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)

    def __str__(self):
        return "\n".join(self.lines)


class Watch:
    """Notices the units that have no task for a while."""

    def __init__(self, world):
        self.units = {task.unit for task in world.tasks}
        self.missing = set()
        self.gaps = set()

    def sample(self):
        missing = self.units - {process.task.unit for process in processes()}
        # One scan of /proc is not atomic, so a gap needs two in a row.
        self.gaps |= missing & self.missing
        self.missing = missing


def frameworks_of(story):
    names = set()
    for step in story:
        match step:
            case steps.Deploy(file=steps.File(kind=kind)) | steps.Change(kind=kind):
                names.add(spelling.FRAMEWORKS[kind])
            case steps.Probe(command="batch") | steps.SubmitEndless() | steps.ChangeBatch() | steps.Get():
                names.add("batch")
    return sorted(names)


def tell(story, keep_going=False):
    """With `keep_going`, the story goes on after a fault for as long as the model can follow the cluster."""
    with Site(frameworks_of(story)) as site:
        teller = Teller(site)
        for step in story:
            teller.take(step)
            if not teller.states or (teller.report.faults and not keep_going):
                return teller.report
        teller.check_aftermath()
        return teller.report


class Teller:
    def __init__(self, site):
        self.site = site
        self.report = Report()
        self.world = observe(site)
        # The states that fit everything that has been observed.
        self.states = [State()]
        self.output = ""

    def outcomes(self, step):
        each = [model.outcomes(state, step, self.world) for state in self.states]
        return [outcome for outcomes in each for outcome in outcomes] if all(each) else []

    def take(self, step):
        if not self.outcomes(step):
            return
        self.report.steps.append(step)
        watch = Watch(self.world)
        if isinstance(step, steps.LoseResult | steps.WriteOwnFile):
            self.change_files(step)
            status = 0
        else:
            step, status = self.run_command(step, watch)
        if status is None:
            self.fail(step, f"the command did not end within {DEADLINE} s")
            self.states = []
            return

        outcomes = self.outcomes(step)
        allowed = [outcome for outcome in outcomes if status in outcome.statuses]
        if allowed:
            self.follow(step, allowed, watch)
            return
        statuses = sorted({each for outcome in outcomes for each in outcome.statuses})
        after = observe(self.site)
        seen = judge.differences(outcomes[0], self.world, after)
        self.fail(step, "; ".join([f"the exit status is {status}, not {' or '.join(map(str, statuses))}", *seen]))
        self.states = []

    def change_files(self, step):
        self.output = ""
        if isinstance(step, steps.WriteOwnFile):
            (self.site.home / files.result_name(1)).write_text("the user's own\n")
            self.report.lines.append(f'$ echo "the user\'s own" > {files.result_name(1)}')
        else:
            self.site.delete_collected_files(files.result_text(step.job, 1))
            self.report.lines.append(f"# the first result of job {step.job} is deleted on its agent")
        self.world = observe(self.site)

    def run_command(self, step, watch):
        """Returns the step with the flags that the command took, and the exit status, which is None after a hang."""
        command = spelling.command(step, self.site, self.world)
        if isinstance(step, steps.Probe):
            self.world.probes = {}
        while True:
            status = self.execute(command, step, watch)
            unknown = {flag for flag in OPTIONAL_FLAGS if flag in step.flags and f"'{flag}'" in self.output}
            if status != 2 or not unknown:
                break
            step = replace(step, flags=step.flags - unknown)
        variable = f"{'='.join(step.stray)} " if step.stray else ""
        words = shlex.join(command.words(step.flags)).replace(str(self.site.directory), "")
        remark = f"; {command.remark}" if command.remark else ""
        self.report.lines.append(f"$ {variable}mesos {words}    # exit {status}{remark}")
        return step, status

    def execute(self, command, step, watch):
        env = self.site.environment(dict([step.stray]) if step.stray else {})
        with tempfile.TemporaryFile("w+") as output, open_input(command) as stdin:
            streams = {"stdin": stdin, "stdout": output, "stderr": output}
            # In a session of its own, it cannot reach the test's terminal.
            process = subprocess.Popen(
                [PROGRAM, *command.words(step.flags)], cwd=self.site.home, env=env, start_new_session=True, **streams
            )
            status = wait_and_watch(process, watch)
            output.seek(0)
            self.output = output.read()
        return status

    def follow(self, step, outcomes, watch):
        """Finds the outcomes that hold, at once or within the deadline, and goes on from their states."""
        may_take_time = any(outcome.is_eventual for outcome in outcomes)
        is_late = False
        deadline = time.monotonic() + DEADLINE
        while True:
            after = observe(self.site)
            judged = [(self.differences(outcome, after, may_take_time or is_late), outcome) for outcome in outcomes]
            nearest = min((found for found, _ in judged), key=len)
            if not nearest:
                break
            if not may_take_time and not is_late:
                self.fail(step, "; ".join(nearest))
                # If the outcome comes late, the story can go on, and may show further faults.
                is_late = True
                deadline = time.monotonic() + LATENESS
            if time.monotonic() > deadline:
                if not is_late:
                    self.fail(step, f"{'; '.join(nearest)}; after {DEADLINE} s")
                self.states = []
                return
            watch.sample()
            time.sleep(POLL_INTERVAL)

        matching = [outcome for found, outcome in judged if not found]
        faults = [
            [*judge.side_effects(outcome, step, self.world, after), *judge.outages(outcome, self.world, watch.gaps)]
            for outcome in matching
        ]
        if all(faults):
            self.fail(step, "; ".join(min(faults, key=len)))
        self.go_on_from([outcome.state for outcome in matching], after)

    def differences(self, outcome, after, must_be_quiet):
        found = judge.differences(outcome, self.world, after)
        return found + judge.unfinished(outcome, after) if must_be_quiet else found

    def go_on_from(self, states, world):
        self.world = world
        self.states = []
        for state in states:
            state.passwords |= world.passwords
            if state not in self.states:
                self.states.append(state)

    def check_aftermath(self):
        time.sleep(AFTERMATH)
        after = observe(self.site)
        found = min((judge.differences(succeeded(state), self.world, after) for state in self.states), key=len)
        if found:
            self.fail(steps.Step(), f"{'; '.join(found)}; after the last step")

    def fail(self, step, text):
        self.report.faults.append(Fault(step, text, self.output))
        self.report.lines += [f"    | {line}" for line in self.output.splitlines()[-12:]]
        self.report.lines.append(f"  FAULT: {text}")


def open_input(command):
    if command.input is None:
        return open(os.devnull)
    if command.input_is_file:
        file = tempfile.TemporaryFile("w+")
        file.write(command.input)
        file.seek(0)
        return file
    # Each input fits into a pipe's buffer.
    reader, writer = os.pipe()
    with open(writer, "w") as pipe:
        pipe.write(command.input)
    return open(reader)


def wait_and_watch(process, watch):
    deadline = time.monotonic() + DEADLINE
    while time.monotonic() < deadline:
        try:
            return process.wait(POLL_INTERVAL)
        except subprocess.TimeoutExpired:
            watch.sample()
    process.kill()
    process.wait()
    return None


def shrink(report, seconds):
    """Leaves out steps for as long as the first fault stays, and the time lasts."""
    deadline = time.monotonic() + seconds
    kind = report.faults[0].kind
    for index in reversed(range(len(report.steps) - 1)):
        if time.monotonic() > deadline:
            break
        shorter = tell(report.steps[:index] + report.steps[index + 1 :])
        if shorter.faults and shorter.faults[0].kind == kind:
            report = shorter
    return report
