"""Turns a step into the command line that a user would type, and writes the files that it needs."""

import shlex
from dataclasses import dataclass

from . import files, steps

FRAMEWORKS = {"app": "marathon", "pod": "marathon", "group": "marathon", "stack": "services", "job": "chronos"}
OWN_DEPLOY = {"marathon": ["app", "deploy"], "services": ["service", "up"], "chronos": ["job", "add"]}
OWN_BATCH_VERBS = {"stop": "cancel", "restart": "retry", "remove": "remove"}


@dataclass
class Command:
    verb: list[str]
    arguments: list[str]
    input: str | None = None
    input_is_file: bool = False
    # What a reader of the story needs to know besides the words.
    remark: str = ""

    def words(self, flags):
        return [*self.verb, *sorted(flags), *self.arguments]


def command(step, cluster, world):
    match step:
        case steps.Deploy():
            return deploy(step, cluster)
        case steps.Change():
            return change(step)
        case steps.RunJob(name):
            return Command(["job", "run"], [name])
        case steps.KillJob(name):
            return Command(["job", "kill"], [name])
        case steps.Backup(unit):
            return Command(["service", "backup"], [unit, "--to", str(cluster.backups)])
        case steps.Restore(unit, source):
            named = ["--backup", cluster.newest_backup(source)] if source else []
            return Command(["service", "restore"], [unit, "--from", str(cluster.backups), *named])
        case steps.Replace(unit):
            return Command(["service", "replace"], [f"{unit}-0"])
        case steps.Move(unit):
            return Command(["service", "move"], [f"{unit}-0"])
        case steps.DestroyVolume(unit):
            name = world.idle_volumes(unit)[0].path.name
            if "." in unit:
                return Command(["service", "volumes", "destroy"], [name])
            return Command(["app", "volumes", "destroy"], [cluster.instance_with_volume(name)])
        case steps.Drain(agent):
            units = sorted(task.unit for task in world.tasks if task.agent == agent)
            return Command(["drain", "start"], [f"agent{agent}"], remark=f"it runs {', '.join(units) or 'nothing'}")
        case steps.Reactivate(agent):
            return Command(["drain", "reactivate"], [f"agent{agent}"])
        case steps.PutSecret(value):
            return Command(["secret", "put"], [files.SECRET], input=value, remark=repr(value))
        case steps.RemoveSecret():
            return Command(["secret", "remove"], [files.SECRET])
        case steps.Probe():
            return probe(step, cluster)
        case steps.SubmitEndless(tasks):
            return Command(
                ["batch", "submit"], ["--array", f"1-{tasks}", "-c", "0.1", "--env", "STORY_UNIT=batch", files.STAY]
            )
        case steps.ChangeBatch(verb, jobs) if step.spelling == "own":
            return Command(["batch", OWN_BATCH_VERBS[verb]], [str(job) for job in jobs])
        case steps.ChangeBatch(verb, jobs):
            return Command([verb], [f"batch:{job}" if step.spelling == "qualified" else str(job) for job in jobs])
        case steps.Get(job):
            return Command(["batch", "get"], [str(job)])
    raise AssertionError(f"{step} has no command")


def deploy(step, cluster):
    file = step.file
    text = files.text(file, cluster.journal)
    verb = OWN_DEPLOY[FRAMEWORKS[file.kind]] if step.spelling == "own" else ["deploy"]
    units = ", ".join(unit if instances is None else f"{instances} x {unit}" for unit, instances in file.units)
    remark = f"{file.kind} v{file.version}, {file.code}: {units}{', with the secret' if file.uses_secret else ''}"
    if file.dependencies:
        remark += f"; {steps.DEPENDENT} needs the others"
    if file.is_pinned:
        remark += f"; pinned to agent{steps.PINNED_AGENT}"
    if file.flaw:
        remark = f"{file.flaw[0]}: {text}"
    if step.from_stdin:
        return Command(verb, ["-"], input=text, remark=remark)
    name = f"{file.name}-v{file.version}.json"
    (cluster.home / name).write_text(text)
    return Command(verb, [name], remark=remark)


def change(step):
    framework = FRAMEWORKS[step.kind]
    count = [] if step.instances is None else [str(step.instances)]
    if step.spelling == "own":
        match framework, step.verb:
            case "marathon", "stop" if len(step.names) == 1:
                return Command(["app", "scale"], [*step.names, "0"])
            case "marathon", verb if verb != "stop":
                return Command(["app", verb], [*step.names, *count])
            case "services", "remove":
                return Command(["service", "down"], [*step.names])
            case "services", verb if verb != "stop":
                return Command(["service", verb], [*step.names, *count])
            case "chronos", "remove":
                return Command(["job", "remove"], [*step.names])
    prefix = f"{framework}:" if step.spelling == "qualified" else ""
    return Command([step.verb], [*(prefix + name for name in step.names), *count])


def probe(step, cluster):
    text = files.probe_script(step, cluster.new_probe_journal())
    script = cluster.home / "probe.sh"
    script.write_text(text)
    script.chmod(0o755)
    match step.quoting:
        case "line":
            words = [shlex.join([str(script), *step.arguments])]
        case "dashes":
            words = ["--", str(script), *step.arguments]
        case "inline":
            words = ["--", "sh", "-c", f'exec {script} "$@"', "sh", *step.arguments]
        case _:
            words = ["./probe.sh" if step.command == "batch" else str(script), *step.arguments]
    if step.command == "run":
        verb, options = ["run"], []
    else:
        verb = ["batch", "submit"]
        options = [
            *(["--array", f"1-{step.tasks}"] if step.tasks > 1 else []),
            *(["--collect", "*.csv"] if step.collects else []),
        ]
    remark = f"the script exits with {step.status}" + (f"; with input from a {step.input}" if step.input else "")
    if step.omits_a_result and step.tasks == 3:
        remark += "; task 3 writes no result"
    return Command(verb, [*options, *words], files.INPUT if step.input else None, step.input == "file", remark)
