"""Java programs use every part of libmesos on a real cluster, under -Xcheck:jni.

MESOS_JARS is the class path of Mesos' jar. The programs ask this script to act on the cluster.
"""

import json
import os
import signal
import socket
import subprocess

from cluster import LIBRARY, MASTER, ROOT, Cluster, get_json, run, step, wait_for

JARS = os.environ["MESOS_JARS"]
SOURCES = ROOT / "tests/java"
PROGRAMS = ["DriverTest", "V1Test", *([] if "mesos-1.4" in JARS else ["NewApiTest"])]


def framework(framework_id):
    found = [each for each in get_json(f"http://{MASTER}/frameworks")["frameworks"] if each["id"] == framework_id]
    return found[0] if found else None


def executor_output(name="*"):
    return "".join(path.read_text() for path in cluster.directory.glob(f"agent*/**/executors/{name}/runs/latest/std*"))


def serve(log, verb, *words):
    match verb:
        case "tree":
            tree = cluster.mesos("tree", "--node", framework(words[0])["pid"].split("@")[1])
            return " ".join(name for name in ("driver", "framework") if name in tree.split())
        case "restart-agent":
            cluster.agent_with_id(words[0]).signal(signal.SIGKILL)
        case "remove-agent":
            cluster.agent_with_id(words[0]).signal(signal.SIGUSR1)
        case "restart-master":
            cluster.kill_master(0)
            cluster.start_master(0)
            cluster.wait_for_agents()
        case "is-registered":
            return framework(words[0]) is not None
        case "principal":
            return framework(words[0])["principal"]
        case "wait-for-output":
            wait_for(f"the executor to print {words}", lambda: " ".join(words[1:]) in executor_output(words[0]))
        case "wait-for-task":
            wait_for(words, lambda: any((task["id"], task["state"]) == words for task in cluster.tasks()))
        case "wait-for-log":
            wait_for(f"the log line {words}", lambda: " ".join(words) in log.read_text())
        case _:
            raise AssertionError(f"unknown request {verb}")
    return "done"


def run_program(*java):
    step(java[-1])
    cluster.wait_for_agents()
    log = cluster.directory / f"{java[-1]}.log"
    with open(log, "w") as errors:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": errors}
        program = subprocess.Popen(java, cwd=cluster.directory, env=cluster.env, text=True, **pipes)
    # The JVM prints the findings of -Xcheck:jni on stdout.
    for line in program.stdout:
        assert line.startswith("REQUEST "), line
        print(serve(log, *line.split()[1:]), file=program.stdin, flush=True)
    assert program.wait() == 0, log.read_text()
    return log.read_text()


library = {"MESOS_NATIVE_JAVA_LIBRARY": str(LIBRARY)}
credentials = json.dumps({"credentials": [{"principal": "java", "secret": "right"}]})
cluster = Cluster(agents=2, services=False, master_flags=[f"--credentials={credentials}"])
cluster.env.update(library)
with cluster, socket.create_server(("127.0.0.1", 5999)):
    sources = [SOURCES / f"{name}.java" for name in ("Checks", "Recorder", "EchoExecutor", *PROGRAMS)]
    classes = cluster.directory / "classes"
    javac = ["javac", "-J-XX:TieredStopAtLevel=1", "-Xlint:all", "-Werror", "-encoding", "UTF-8"]
    run(*javac, "-cp", JARS, "-d", classes, *sources)
    permissions = ["--enable-native-access=ALL-UNNAMED"]
    # Spark's tests run this on Java 17, which refuses the option.
    unsafe_access = "--sun-misc-unsafe-memory-access=allow"
    if subprocess.run(["java", unsafe_access, "-version"], capture_output=True).returncode == 0:
        permissions.append(unsafe_access)
    java = ["java", *permissions, "-Xcheck:jni", "-XX:TieredStopAtLevel=1", "-cp", f"{JARS}:{classes}"]
    logs = {name: run_program(*java, name) for name in PROGRAMS}
    assert "thrown on purpose" in logs["DriverTest"]
    assert "WARNING" not in executor_output(), executor_output()

    step("an executor that no agent has started")
    output = run(*java, "EchoExecutor", env=cluster.env)
    assert "must be started by an agent" in output and "DRIVER_ABORTED" in output, output
