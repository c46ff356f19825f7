"""The definitions and scripts that steps send. A task's variables say which unit and version it belongs to."""

import json
import random

from .steps import BROKEN, CHILD_JOB, DEPENDENT, ENDLESS_JOB, GOOD, PARENT_JOB, PINNED_AGENT, TOO_BIG, has_volume

ROLE = "team"
SECRET = f"{ROLE}/password"
INPUT = "first line\nsecond line\n"
STAY = "exec sleep 86400"
# The user chooses the names in these members, so no name is wrong there.
FREE_FORM = ("env", "environment", "secrets", "services")
PINNED = [["name", "LIKE", f"agent{PINNED_AGENT}"]]
# A dict cannot have a key twice, so the second one ends with this until the text is written.
AGAIN = "(again)"


def text(file, journal):
    return json.dumps(definition(file, journal)).replace(AGAIN, "")


def definition(file, journal):
    """The content of a file. Runs of jobs are recorded in the directory `journal`."""
    unit, instances = file.units[0]
    match file.kind:
        case "app":
            content = app(file, unit, instances)
        case "group":
            content = {"id": f"/{file.name}", "apps": [app(file, *each) for each in file.units]}
        case "pod":
            content = pod(file, instances)
        case "stack":
            content = stack(file)
        case _:
            content = job(file, journal)
    if file.flaw:
        name, seed = file.flaw
        FLAWS[name](file, content, random.Random(seed))
    return content


def size(file):
    return {"cpus": 100 if file.code == TOO_BIG else 0.1, "mem": 32}


def command(file, unit):
    if file.code in BROKEN:
        return file.code
    if has_volume(unit):
        return f'echo "{unit} v{file.version} $(cat /proc/sys/kernel/random/uuid)" >> data/records; {STAY}'
    return STAY


def variables(file, unit):
    return {"STORY_UNIT": unit, "STORY_VERSION": str(file.version)} if file.code == GOOD else {"BROKEN": str(file.version)}


def add_marathon_secret(file, content, member):
    if file.uses_secret:
        content["secrets"] = {"password": {"source": SECRET}}
        content[member]["STORY_SECRET"] = {"secret": "password"}


def app(file, unit, instances):
    content = {"id": f"/{unit}", "cmd": command(file, unit), **size(file), "env": variables(file, unit)}
    if instances is not None:
        content["instances"] = instances
    if has_volume(unit):
        content["container"] = {
            "type": "MESOS",
            "volumes": [{"containerPath": "data", "mode": "RW", "persistent": {"size": 8}}],
        }
    elif file.is_pinned:
        content["constraints"] = PINNED
    if unit == DEPENDENT and file.dependencies:
        content["dependencies"] = [f"/{other}" for other in file.dependencies]
    add_marathon_secret(file, content, "env")
    return content


def pod(file, instances):
    content = {
        "id": f"/{file.name}",
        "scaling": {"kind": "fixed", "instances": instances},
        "environment": variables(file, file.name),
        "containers": [{"name": "main", "exec": {"command": {"shell": command(file, file.name)}}, "resources": size(file)}],
    }
    add_marathon_secret(file, content, "environment")
    return content


def stack(file):
    services = {unit.partition(".")[2]: service(file, unit, instances) for unit, instances in file.units}
    return {"name": file.name, "security": {"auth": True, "passwords": ["GENERATED"]}, "services": services}


def service(file, unit, instances):
    content = {"command": command(file, unit), **size(file), "env": variables(file, unit)}
    if file.code == GOOD:
        # Broken code keeps the default, so that a slow machine notices its failure in time.
        content["update"] = {"watch": "500ms"}
    if instances is not None:
        content["instances"] = instances
    if file.uses_secret:
        content["secrets"] = {"STORY_SECRET": SECRET}
    if has_volume(unit):
        content |= {"stateful": True, "volume": 8, "max_unavailable": 3, "settle": "500ms", "backup": {}}
        if file.has_hooks:
            content["hooks"] = {"backup": "cat data/records", "restore": "cat > data/records"}
    elif file.is_pinned:
        content["placement"] = {"constraints": PINNED}
    return content


def job(file, journal):
    content = {"name": file.name, **size(file), "disk": 8, "retries": 0}
    if file.name == ENDLESS_JOB:
        content["command"] = STAY
        content["environmentVariables"] = [
            {"name": name, "value": value} for name, value in variables(file, file.name).items()
        ]
    else:
        content["command"] = f"echo {file.version} >> {journal}/{file.name}; {'true' if file.code == GOOD else file.code}"
    if file.name == CHILD_JOB:
        content["parents"] = [PARENT_JOB]
    else:
        content["schedule"] = "R//PT2S" if file.name == ENDLESS_JOB else "R0//P1D"
    if file.uses_secret:
        content["secrets"] = [{"source": SECRET, "variable": "STORY_SECRET"}]
    return content


def objects(value, name=None):
    """All objects in a definition whose members have fixed names."""
    if isinstance(value, list):
        return [found for entry in value for found in objects(entry)]
    if not isinstance(value, dict) or (name in FREE_FORM and name != "services"):
        return []
    nested = [found for key, entry in value.items() for found in objects(entry, key)]
    return nested if name == "services" or not value else [value, *nested]


def misspell(file, content, chooser):
    members = chooser.choice(objects(content))
    name = chooser.choice(list(members))
    members[name[0] + name[2:]] = members.pop(name)


def add_foreign_member(file, content, chooser):
    """Adds a member that other systems have."""
    name, value = chooser.choice([("enabled", False), ("replicas", 2), ("timezone", "UTC"), ("restart", "never")])
    chooser.choice([content, *objects(content)])[name] = value


def misplace(file, content, chooser):
    """Moves a member to the top, where it means nothing."""
    nested = ("volumes", "volume", "persistent", "resources", "watch", "value", "variable")
    found = [(members, name) for members in objects(content)[1:] for name in members if name in nested]
    if found:
        members, name = chooser.choice(found)
        content[name] = members.pop(name)
    else:
        misspell(file, content, chooser)


def refer_to_variable(file, content, chooser):
    """Writes a value as Compose would expand it."""
    if file.kind == "stack":
        chooser.choice(list(content["services"].values()))["env"]["PASSWORD"] = "${DB_PASSWORD}"
    else:
        add_foreign_member(file, content, chooser)


def repeat_member(file, content, chooser):
    members = chooser.choice(objects(content))
    name = chooser.choice(list(members))
    members[name + AGAIN] = members[name]


FLAWS = {flaw.__name__: flaw for flaw in (misspell, add_foreign_member, misplace, refer_to_variable, repeat_member)}


def result_name(index):
    return f"result-{index}.csv"


def result_text(job_id, index):
    return f"job {job_id}, task {index}\n"


def probe_script(probe, journal):
    """A script that leaves a directory in `journal` for each task, which gets its name when it is complete."""
    return f"""#!/bin/sh
index=${{MESOS_ARRAY_INDEX:-1}}
record={journal}/.$index
mkdir "$record"
for word; do printf '%s\\0' "$word"; done > "$record/arguments"
cat > "$record/input"
echo "$index" >> scratch
cp scratch "$record/scratch"
[ "$index" = {3 if probe.omits_a_result else 0} ] || echo "job $MESOS_JOB_ID, task $index" > "{result_name("$index")}"
mv "$record" "{journal}/$index"
exit {probe.status}
"""
