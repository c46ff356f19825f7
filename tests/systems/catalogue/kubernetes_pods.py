"""The files in manifests/ cover what the task pages of Kubernetes use. Each has a check, named after the file."""

import json
import os
import random
import re
import subprocess
import termios
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from cluster import Failed, run, step, wait_for
from kubernetes_cluster import IMAGE

MANIFESTS = Path(__file__).parent / "manifests"


def until(what, condition):
    return wait_for(what, condition, timeout=150, interval=2, ignore=(Failed, KeyError))


def curl(url):
    return run("curl", "-sSf", "--noproxy", "*", "--max-time", 60, url)


class Namespace:
    def __init__(self, site, name, mapping):
        self.site = site
        self.name = name
        site.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
        site.mesos("kubernetes", "map", name, mapping)
        until("its account", lambda: self.kubectl("get", "serviceaccount/default", "cm/kube-root-ca.crt"))

    def kubectl(self, *arguments, **others):
        return self.site.kubectl("-n", self.name, *arguments, **others)

    def read(self, *arguments):
        return self.site.read("-n", self.name, *arguments)

    @contextmanager
    def running(self, *arguments, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE):
        command = [
            "timeout",
            "120",
            "kubectl",
            "--kubeconfig",
            self.site.directory / "admin.conf",
            "-n",
            self.name,
            *arguments,
        ]
        with subprocess.Popen(
            command, env=self.site.env, text=True, stdin=stdin, stdout=stdout, stderr=subprocess.PIPE
        ) as process:
            try:
                yield process
            finally:
                process.terminate()

    def ready(self, pod):
        self.kubectl("wait", f"pod/{pod}", "--for=condition=Ready", "--timeout=2m")

    def ended(self, pod, phase="Succeeded"):
        self.kubectl("wait", f"pod/{pod}", f"--for=jsonpath={{.status.phase}}={phase}", "--timeout=2m")
        return self.status(pod)["state"]["terminated"]

    def status(self, pod):
        return self.read("pod", pod)["status"]["containerStatuses"][0]

    def rolled_out(self, name):
        self.kubectl("rollout", "status", name, "--timeout=2m")

    def prints(self, pod, script, expected, container="main"):
        """Waits until the script prints these words."""

        def matches():
            output = self.kubectl("exec", pod, "-c", container, "--", "sh", "-c", script)
            if output.split() != expected.split():
                raise Failed(output)
            return True

        until(f"`{script}` to print '{expected}'", matches)

    def event(self, pod, text):
        until(f"the event '{text}'", lambda: text in self.kubectl("events", f"--for=pod/{pod}"))

    def start(self, name, script="sleep 600", container=None, **spec):
        container = {"name": "main", "image": IMAGE, "command": ["sh", "-c", script], **(container or {})}
        spec = {"containers": [container], "restartPolicy": "Never", "terminationGracePeriodSeconds": 2, **spec}
        self.site.apply(
            {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": self.name}, "spec": spec}
        )


class Manifests(Namespace):
    def check(self, path):
        self.kubectl("apply", "-f", path)
        getattr(self, path.stem.replace("-", "_"))(path.stem)
        self.kubectl("delete", "--ignore-not-found", "--wait=false", "-f", path)

    def autoscaler(self, _):
        until("a second replica", lambda: self.read("deployment/busy")["status"]["readyReplicas"] == 2)
        usage = r"busy-\S+ +main +[1-9]\d*m +\d+Mi"
        until("its usage", lambda: re.search(usage, self.kubectl("top", "pods", "--containers", "-l", "app=busy")))
        assert len(re.findall(r"\d+m +\d+%", self.kubectl("top", "nodes"))) == len(self.site.agents)
        self.kubectl("create", "rolebinding", "team", "--clusterrole=edit", "--user=team")
        until("a member's view", lambda: "busy-" in self.kubectl("top", "pods", "--as=team"))

    def capabilities(self, pod):
        self.prints(pod, "grep -h CapEff /proc/1/status /proc/self/status", "CapEff: 0000000000001000 " * 2)

    def claim(self, pod):
        self.prints(pod, "echo kept >/data/note; stat -c %g /data/note", "5600")
        self.kubectl("delete", "pod", pod)
        self.kubectl("apply", "-f", MANIFESTS / "claim.yaml")
        self.prints(pod, "cat /data/note", "kept")

    def config_map(self, pod):
        self.prints(pod, "touch /data/cache/file && ! touch /data/level && cat /data/level", "info")
        self.kubectl("patch", "configmap", pod, "-p", json.dumps({"data": {"level": "debug", "large": "x" * 100_000}}))
        edited = ("grep -h . /data/level /etc/level; wc -c </data/large", "debug info 100000")
        self.prints(pod, *edited)
        assert self.status(pod)["restartCount"] == 0
        with self.running("exec", pod, "--", "kill", "-USR1", "1"):
            until("a restart", lambda: self.status(pod)["restartCount"] == 1)
        self.prints(pod, *edited)
        self.kubectl("delete", "configmap", pod)
        self.event(pod, "FailedMount")
        self.prints(pod, *edited)

    def cron_job(self, _):
        until("both parts", lambda: set(self.kubectl("logs", "-l", "app=minutely").split()) == {"part-0", "part-1"})

    def daemon_set(self, _):
        self.rolled_out("daemonset/exporter")
        addresses = {pod["status"]["podIP"] for pod in self.read("pods", "-l", "app=exporter")["items"]}
        assert addresses == {agent.ip for agent in self.site.agents}, addresses
        for agent in self.site.agents:
            page = until("its page", lambda agent=agent: curl(f"http://{agent.ip}:9100/"))
            assert page == agent.run("cat /var/lib/mesos/exporter/index.html") == agent.run("hostname"), page

    def deployment(self, _):
        self.rolled_out("deployment/rolling")
        self.kubectl("set", "env", "deployment/rolling", "VERSION=two")
        until("the new version", lambda: self.kubectl("logs", "-l", "app=rolling") == "two\ntwo\n")

    def downward_api(self, pod):
        self.prints(pod, "echo $MEMORY; grep -h . /data/cpu /data/labels", '67108864 250 stage="test"')
        self.kubectl("label", "pod", pod, "--overwrite", "stage=live")
        self.prints(pod, "cat /data/labels", 'stage="live"')

    def grpc_probe(self, pod):
        self.event(pod, "does not support spec.containers[0].livenessProbe.grpc")

    def hooks(self, pod):
        self.ready(pod)
        with self.running("logs", "-f", pod) as logs:
            assert logs.stdout.readline() == "started\n"
            self.kubectl("delete", "pod", pod)
            assert logs.stdout.read() == "stopping\nterminated\n"

    def init_container(self, pod):
        self.ended(pod)
        assert self.kubectl("logs", pod) == "prepared\n"

    def memory_limit(self, pod):
        assert self.ended(pod, "Failed")["reason"] == "OOMKilled"

    def node_port(self, _):
        port = self.read("service/public")["spec"]["ports"][0]["nodePort"]
        for agent in self.site.agents:
            until("the node port", lambda agent=agent: curl(f"http://{agent.ip}:{port}/").startswith("public-"))

    def probes(self, pod):
        self.ready(pod)
        self.prints(pod, "wget -qO- 127.0.0.1:8080 2>&1 | grep -o 401 && rm /alive", "401")
        until("a restart", lambda: self.status(pod)["restartCount"] == 1)

    def secret(self, pod):
        self.prints(
            pod, "echo $PIN; stat -Lc %a /data/bank/pin; stat -fc %T /data; cat /data/bank/pin", "4711 400 tmpfs 4711"
        )
        self.kubectl("patch", "secret", pod, "-p", '{"stringData":{"pin":"0815"}}')
        self.prints(pod, "echo $PIN; cat /data/bank/pin", "4711 0815")

    def security_context(self, pod):
        self.prints(pod, "id -u; id -G; touch /data/file; stat -c %g /data/file", "1200 3400 5600 7800 5600")
        self.prints(pod, "grep NoNewPrivs /proc/1/status; touch /file 2>&1 | grep -o Read-only", "NoNewPrivs: 1 Read-only")

    def service(self, _):
        self.prints("caller", "timeout 5 wget -qO- http://backend", "backend")

    def service_account(self, pod):
        self.ready(pod)
        self.event(pod, "FailedToRetrieveImagePullSecret")
        token = self.kubectl("exec", pod, "--", "cat", "/var/run/secrets/kubernetes.io/serviceaccount/token")
        review = json.dumps({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}})
        user = self.kubectl("create", "-f", "-", "-o", "jsonpath={.status.user.username}", input=review)
        assert user == f"system:serviceaccount:{self.name}:robot", user

    def shared_processes(self, pod):
        self.event(pod, "does not support spec.shareProcessNamespace")

    def shell(self, pod):
        self.ready(pod)
        for arguments in (["exec", "-it", pod, "--", "sh"], ["attach", "-it", pod]):
            ours, theirs = os.openpty()
            termios.tcsetwinsize(theirs, (31, 97))
            with self.running(*arguments, stdin=theirs, stdout=theirs) as process:
                os.write(ours, b'until [ "$(stty size)" = "31 97" ]; do sleep 1; done; echo $((6 * 707)); exit\n')
                assert process.wait() == 0, process.stderr.read()
                assert b"4242" in os.read(ours, 4096)
            os.close(ours)
            os.close(theirs)
        self.ended(pod)

    def sidecar(self, _):
        self.kubectl("wait", "job/sidecar", "--for=condition=Complete", "--timeout=2m")
        assert self.kubectl("logs", "job/sidecar", "-c", "shipper") == "worked\n"

    def stateful_set(self, _):
        page = "timeout 5 wget -qO- http://store-1.store:8080"
        self.prints("store-0", page, "store-1")
        self.kubectl("delete", "pod", "store-1")
        self.prints("store-0", page, "store-1 store-1")

    def termination_message(self, pod):
        end = self.ended(pod, "Failed")
        assert (end["exitCode"], end["message"]) == (3, "no such table"), end

    def two_containers(self, pod):
        self.prints(pod, "echo shared | tee /data/index.html >/dev/shm/ours; wget -qO- 127.0.0.1:8080", "shared")
        self.prints(
            pod, "cat /dev/shm/ours /proc/1/comm; pwd; stat -c %a /data; ! pidof sleep", "shared httpd / 777", "server"
        )
        ipc = self.kubectl("exec", pod, "--", "readlink", "/proc/1/ns/ipc")
        self.prints(pod, "readlink /proc/1/ns/ipc", ipc, "server")
        for agent in self.site.agents:
            assert agent.run("test ! -e /dev/shm/ours; readlink /proc/1/ns/ipc") != ipc

    def variables(self, pod):
        self.ended(pod)
        assert self.kubectl("logs", pod) == "variables is green $(COLOUR)\n"


def exec_cp_and_port_forward(space):
    space.start("files", "exec httpd -f -p 127.0.0.1:8080")
    space.ready("files")
    with space.running("exec", "files", "--", "sh", "-c", "cat; echo out; echo err >&2; exit 7") as process:
        output, errors = process.communicate()
        assert (process.returncode, output, errors[:4]) == (7, "out\n", "err\n"), errors
    with space.running("exec", "files", "--", "absent") as process:
        assert "cannot run absent" in process.stderr.read()
    with space.running("exec", "files", "--", "sleep", "600"):
        space.prints("files", "pidof sleep | wc -w", "1")
    space.prints("files", "pidof sleep | wc -w", "0")

    text = random.Random(1).randbytes(1 << 20).hex()
    sent, received = space.site.directory / "sent", space.site.directory / "received"
    sent.write_text(text)
    space.kubectl("cp", sent, "files:/large")
    space.kubectl("cp", "files:/large", received)
    assert received.read_text() == text
    with (
        space.running("port-forward", "--address=127.0.0.1", "files", ":8080", ":9") as process,
        ThreadPoolExecutor() as pool,
    ):
        served, closed = (process.stdout.readline().split()[2] for _ in range(2))
        assert list(pool.map(curl, [f"http://{served}/large"] * 4)) == [text] * 4
        pool.submit(curl, f"http://{closed}/")
        assert "cannot connect to localhost:9" in process.stderr.read()


def attach_and_logs(space):
    # busybox's cat splices its input to its output.
    options = {"stdin": True, "stdinOnce": True, "securityContext": {"runAsUser": 1200}}
    space.start("copy", "httpd -p 80 && exec cat", options)
    space.ready("copy")
    assert space.kubectl("attach", "-i", "copy", input="line\n" * 50_000) == "line\n" * 50_000
    space.start("filter", "echo early >&2; sleep 2; tr a-z A-Z", {"stdin": True, "stdinOnce": True})
    space.ready("filter")
    assert space.kubectl("attach", "-i", "filter", input="late\n") == "LATE\n"
    space.ended("filter")
    _, early, time, late = space.kubectl("logs", "filter", "--timestamps").split()
    assert (early, late) == ("early", "LATE")
    assert space.kubectl("logs", "filter", f"--since-time={time}") == "LATE\n"
    assert space.kubectl("logs", "filter", "--since=1h") == "early\nLATE\n"
    until("the lines to age", lambda: space.kubectl("logs", "filter", "--since=1s") == "")


def failed_starts(space):
    space.start("late-image", "true", {"image": f"{space.name}:1"})
    space.start("as-root", securityContext={"runAsNonRoot": True})
    space.start("no-program", container={"command": ["absent"]})
    space.start("bad-hook", container={"lifecycle": {"postStart": {"exec": {"command": ["false"]}}}})
    until("the back-off", lambda: space.status("late-image")["state"]["waiting"]["reason"] == "ImagePullBackOff")
    space.site.add_image(f"{space.name}:1", Path("/bin/true"))
    space.ended("late-image")
    assert space.status("late-image")["restartCount"] == 0
    space.event("as-root", "its image runs as root")
    space.event("no-program", "cannot run absent")
    space.event("bad-hook", "its postStart hook has failed")


def sidecar_stops_last(space):
    script = 'trap "cat /dev/shm/last; exit" TERM; echo up; sleep 600 & wait'
    sidecar = {"name": "side", "image": IMAGE, "restartPolicy": "Always", "command": ["sh", "-c", script]}
    script = 'trap "echo drained >/dev/shm/last; exit" TERM; sleep 600 & wait'
    pause = {"lifecycle": {"preStop": {"sleep": {"seconds": 2}}}}
    space.start("ordered", script, pause, initContainers=[sidecar], terminationGracePeriodSeconds=30)
    space.ready("ordered")
    with space.running("logs", "-f", "ordered", "-c", "side") as logs:
        assert logs.stdout.readline() == "up\n"
        space.kubectl("delete", "pod", "ordered")
        assert logs.stdout.read() == "drained\n"


def narrow_grant(space):
    granted = "/var/lib/mesos/granted"
    space = Namespace(space.site, f"{space.name}-narrow", f"*:nobody:hostPath={granted}")
    for agent in space.site.agents:
        agent.run(
            f"mkdir -p {granted}/real {granted}-not; echo inside >{granted}/real/note; ln -sfn {granted}-not {granted}/link"
        )
    mounts = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    for name, path in (("real", f"{granted}/real"), ("link", f"{granted}/link"), ("beside", f"{granted}-not")):
        space.start(
            name, container=mounts, volumes=[{"name": "data", "hostPath": {"path": path}}], securityContext={"fsGroup": 5600}
        )
    space.start("root-group", securityContext={"runAsGroup": 0})
    space.prints("real", "cat /data/note; id -G", "inside 65534 5600")
    space.event("link", "it has a symbolic link")
    space.event("beside", "needs a grant")
    space.event("root-group", "nobody is not a member")
    space.kubectl("delete", "namespace", space.name)


def check(site, namespace="examples"):
    space = Manifests(site, namespace, "*:root:hostPath,hostNetwork")
    failed = []
    with ThreadPoolExecutor(4) as pool:
        others = (exec_cp_and_port_forward, attach_and_logs, failed_starts, sidecar_stops_last, narrow_grant)
        results = {function.__name__: pool.submit(function, space) for function in others}
        results |= {path.name: pool.submit(space.check, path) for path in sorted(MANIFESTS.glob("*.yaml"))}
        for name, result in results.items():
            step(name)
            if result.exception():
                traceback.print_exception(result.exception())
                failed.append(name)
    assert not failed, failed
    site.kubectl("delete", "namespace", namespace)
