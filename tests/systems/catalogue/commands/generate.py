"""Chooses a story. Each seed has one theme, and turns on a random subset of its steps and of the user's habits."""

import random
from dataclasses import replace

from . import steps
from .files import FLAWS
from .steps import AGENTS, BROKEN, GOOD, TOO_BIG, File

# The files that a theme may deploy, as kind and name.
THEMES = {
    "apps": [("app", "web"), ("app", "db"), ("pod", "pair")],
    "groups": [("group", "team")],
    "stacks": [("stack", "shop")],
    "data": [("stack", "shop"), ("stack", "staging")],
    "drains": [("app", "web"), ("app", "db"), ("pod", "pair"), ("stack", "shop")],
    "jobs": [("job", steps.ENDLESS_JOB), ("job", steps.PARENT_JOB), ("job", steps.CHILD_JOB)],
    "batch": [],
    "run": [],
}
CONSENT = ["--yes", "--destroy-data"]
HABITS = [
    "--detach",
    "--wait",
    "--dry-run",
    "stray",
    "flaws",
    "broken",
    "secret",
    "several",
    "hooks",
    "dependencies",
    "pinned",
    "timeout",
    "exported dry run",
]
STRAY = [("MESOS_NAME", "x"), ("MESOS_YES", "true"), ("MESOS_DESTROY_DATA", "true")]
WORDS = ["data.csv", "two words", "", "it's", "$HOME", "*", ";", "é", "--name", "-c", "2", "--epochs=3"]
SECRETS = ["plain", "two words", "'$quoted\"", "a line\n"]


def story(seed):
    return Author(seed).story()


class Author:
    def __init__(self, seed):
        self.random = random.Random(seed)
        # Consecutive seeds cover all themes.
        self.theme = list(THEMES)[seed % len(THEMES)]
        self.habits = {habit for habit in HABITS if self.chance(0.5)} | {flag for flag in CONSENT if self.chance(0.8)}
        self.files = []
        self.batch_jobs = 0
        self.collecting_jobs = []
        self.backed_up = []

    def story(self):
        story = []
        subjects = THEMES[self.theme]
        if self.theme in ("apps", "drains"):
            subjects = self.random.sample(subjects, self.random.randint(1, 2))
        if subjects and "secret" in self.habits:
            story.append(self.put_secret())
        story += [self.deploy_file(self.new_file(kind, name, is_first=True)) for kind, name in subjects]
        if self.theme == "batch":
            story += [self.random.choice([self.probe, self.submit_endless])() for _ in range(2)]
        usual, others = self.actions()
        if "secret" in self.habits and subjects:
            others += [self.put_secret, self.remove_secret]
        actions = usual + [action for action in others if self.chance(0.6)]
        for _ in range(self.random.randint(6, 10)):
            story.append(self.with_habits(self.random.choice(actions)()))
            story += self.undoing(story[-1]) if self.chance(0.7) else []
        if self.files and self.chance(0.6):
            story.append(self.with_habits(self.remove()))
        return story

    def with_habits(self, step):
        """Adds what only some verbs take. A story's first steps are left alone, since the others need their workloads."""
        is_ending = isinstance(step, steps.Change) and step.verb in ("stop", "remove")
        if is_ending and "--detach" not in step.flags and self.has("timeout", 0.4):
            step = replace(step, flags=step.flags | {steps.SHORT_TIMEOUT})
        changes = steps.Deploy | steps.Change | steps.Drain | steps.Replace | steps.RemoveSecret
        if isinstance(step, changes) and self.has("exported dry run", 0.15):
            step = replace(step, stray=steps.DRY_RUN)
        return step

    def undoing(self, step):
        """Little can be done without the agent, the secret or the workload, so a story mostly brings it back."""
        match step:
            case steps.Drain(agent):
                return [steps.Reactivate(agent)]
            case steps.RemoveSecret():
                return [self.put_secret()]
            case steps.Change(verb="remove", names=names):
                earlier = [file for file in self.files if file.name == names[0].partition("/")[0]]
                return [self.deploy_file(replace(earlier[-1], flaw=None))]
        return []

    def actions(self):
        """The actions that the theme always has, and those that a seed may turn on."""
        changes = [self.stop, self.restart, self.scale, self.rollback, self.remove, self.deploy_again]
        match self.theme:
            case "apps" | "groups" | "stacks":
                return [self.deploy, self.deploy, self.rollback], [*changes, self.scale, self.remove, self.destroy_volume]
            case "data":
                return [self.backup, self.restore, self.replace], [self.move, self.destroy_volume, self.scale, self.remove]
            case "drains":
                return [self.drain, self.drain], [self.deploy, self.scale, self.restart, self.reactivate]
            case "jobs":
                return [self.deploy, self.run_job], [*changes, self.remove, self.kill_job]
            case "batch":
                others = [self.submit_endless, self.change_batch, self.get, self.lose_result, steps.WriteOwnFile]
                return [self.probe, self.change_batch, self.get], others
            case _:
                return [self.probe], []

    def chance(self, probability):
        return self.random.random() < probability

    def has(self, habit, probability):
        return habit in self.habits and self.chance(probability)

    def manner(self, *possible_flags):
        """The members that all steps have."""
        odds = {"--dry-run": 0.15, "--detach": 0.3, "--wait": 0.9}
        flags = {flag for flag in possible_flags if self.has(flag, odds.get(flag, 0.5))}
        if "--detach" in flags:
            flags.discard("--wait")
        return {
            "flags": frozenset(flags),
            "spelling": self.random.choice(["generic", "qualified", "own", "own"]),
            "stray": self.random.choice(STRAY) if self.has("stray", 0.4) else None,
        }

    def new_file(self, kind, name, is_first=False):
        match kind:
            case "group":
                members = [member for member in ("api", "db", "cache") if self.chance(0.65)]
                units = [f"{name}/{member}" for member in members or ["api"]]
            case "stack" if self.theme == "data":
                units = [f"{name}.db"]
            case "stack":
                members = self.random.choice([["web"], ["db"], ["web", "db"], ["web", "db"], ["web", "database"], ["www"]])
                units = [f"{name}.{member}" for member in members]
            case _:
                units = [name]
        counts = [1, 2] if kind == "pod" else [1, 1, 2, None]
        may_break = name not in (steps.ENDLESS_JOB, steps.CHILD_JOB)
        is_broken = may_break and self.has("broken", 0.2 if is_first else 0.4)
        is_flawed = not is_first and self.has("flaws", 0.4)
        broken = [*BROKEN, TOO_BIG] if is_first and kind != "job" else BROKEN
        has_dependent = steps.DEPENDENT in units and not is_broken and self.has("dependencies", 0.8)
        return File(
            kind,
            name,
            version=len(self.files) + 1,
            units=tuple((unit, self.random.choice(counts)) for unit in units),
            code=self.random.choice(broken) if is_broken else GOOD,
            uses_secret=self.has("secret", 0.6),
            has_hooks="hooks" in self.habits,
            dependencies=tuple(unit for unit in units if has_dependent and unit != steps.DEPENDENT),
            is_pinned=self.theme == "drains" and kind != "pod" and self.has("pinned", 0.6),
            flaw=(self.random.choice(list(FLAWS)), self.random.randrange(1000)) if is_flawed else None,
        )

    def deploy_file(self, file):
        is_new = all(file.name != earlier.name for earlier in self.files)
        self.files.append(file)
        flags = ["--yes", "--destroy-data", "--detach", "--wait", *([] if is_new else ["--dry-run"])]
        step = steps.Deploy(file, from_stdin=self.chance(0.2), **self.manner(*flags))
        return replace(step, flags=frozenset({"--detach"})) if file.code == TOO_BIG else step

    def deploy(self):
        earlier = self.random.choice(self.files)
        return self.deploy_file(self.new_file(earlier.kind, earlier.name))

    def deploy_again(self):
        return self.deploy_file(replace(self.random.choice(self.files), flaw=None))

    def unit(self):
        """The kind and name of a unit that some file has."""
        file = self.random.choice(self.files)
        return "app" if file.kind == "group" else file.kind, self.random.choice(file.units)[0]

    def change(self, verb, instances=None):
        kind, unit = self.unit()
        manner = self.manner("--yes", "--detach", "--wait", *(["--destroy-data"] if verb == "remove" else []))
        takes_service = verb == "scale" or (verb == "restart" and manner["spelling"] == "own")
        names = [unit if takes_service else steps.workload_of(unit)]
        other_kind, other = self.unit()
        if verb in ("stop", "remove") and other_kind == kind and self.has("several", 0.2):
            names = list(dict.fromkeys([*names, steps.workload_of(other)]))
        return steps.Change(verb, kind, tuple(names), instances, **manner)

    def stop(self):
        return self.change("stop")

    def restart(self):
        return self.change("restart")

    def scale(self):
        return self.change("scale", self.random.choice([0, 1, 1, 2, 2, 3, 3]))

    def rollback(self):
        return self.change("rollback")

    def remove(self):
        return self.change("remove")

    def run_job(self):
        return steps.RunJob(steps.PARENT_JOB, **self.manner("--wait"))

    def kill_job(self):
        return steps.KillJob(steps.ENDLESS_JOB, **self.manner())

    def flags_at_random(self, **odds):
        return frozenset(f"--{name.replace('_', '-')}" for name, probability in odds.items() if self.chance(probability))

    def backup(self):
        self.backed_up.append(self.unit()[1])
        return steps.Backup(self.backed_up[-1], flags=self.flags_at_random(stop=0.8))

    def restore(self):
        if not self.backed_up and self.chance(0.8):
            return self.backup()
        source = self.random.choice(self.backed_up or [self.unit()[1]]) if self.chance(0.4) else None
        flags = self.flags_at_random(destroy_data=0.75, yes=0.2)
        return steps.Restore(self.unit()[1], source, **{**self.manner(), "flags": flags})

    def replace(self):
        manner = self.manner("--destroy-data", "--yes", "--wait")
        manner["flags"] |= self.flags_at_random(force=0.8)
        return steps.Replace(self.unit()[1], **manner)

    def move(self):
        return steps.Move(self.unit()[1])

    def destroy_volume(self):
        units = [unit for file in self.files for unit, _ in file.units if steps.has_volume(unit)]
        return steps.DestroyVolume(self.random.choice(units)) if units else self.deploy()

    def drain(self):
        return steps.Drain(self.random.randrange(AGENTS), **self.manner("--yes", "--detach", "--wait"))

    def reactivate(self):
        return steps.Reactivate(self.random.randrange(AGENTS))

    def put_secret(self):
        return steps.PutSecret(f"{self.random.randrange(1000)} {self.random.choice(SECRETS)}")

    def remove_secret(self):
        return steps.RemoveSecret(**self.manner("--yes"))

    def probe(self):
        is_batch = self.theme == "batch"
        collects = is_batch and self.chance(0.7)
        self.batch_jobs += 1
        if collects:
            self.collecting_jobs.append(self.batch_jobs)
        return steps.Probe(
            "batch" if is_batch else "run",
            quoting=self.random.choice(["line", "dashes", "inline", "bare"]),
            arguments=tuple(self.random.choices(WORDS, k=self.random.randint(0, 4))),
            status=3 if self.has("broken", 0.4) else 0,
            tasks=self.random.choice([1, 3]) if is_batch else 1,
            collects=collects,
            omits_a_result=collects and self.chance(0.25),
            input=self.random.choice(["pipe", "file"]) if self.chance(0.15) else None,
            **self.manner(*(["--wait"] if is_batch else [])),
        )

    def submit_endless(self):
        self.batch_jobs += 1
        return steps.SubmitEndless(self.random.choice([1, 3]))

    def batch_job(self):
        return self.random.randint(1, self.batch_jobs)

    def job_with_results(self):
        return self.collecting_jobs[-1] if self.collecting_jobs and self.chance(0.8) else self.batch_job()

    def change_batch(self):
        verb = self.random.choice(["stop", "stop", "restart", "remove", "remove"])
        jobs = [self.job_with_results() if verb == "remove" else self.batch_job()]
        if verb != "restart" and self.has("several", 0.6):
            jobs = list(dict.fromkeys([*jobs, self.batch_job(), self.batch_job()]))
        flags = ["--yes", "--destroy-data"] if verb == "remove" else []
        return steps.ChangeBatch(verb, tuple(jobs), **self.manner(*flags))

    def get(self):
        return steps.Get(self.job_with_results())

    def lose_result(self):
        return steps.LoseResult(self.job_with_results())
