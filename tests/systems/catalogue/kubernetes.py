"""The package kubernetes runs what kubectl applies as task groups, through restarts, scaling and the loss of an agent."""

import json
from pathlib import Path

from cluster import PROGRAM, Failed, get_json, run, step, wait_for
from kubernetes_cluster import IMAGE, KubernetesCluster
from ports.check import check_packages
from separate_hosts import SeparateHosts

PASSWORD = "correct-horse"


class KubernetesOnHosts(KubernetesCluster, SeparateHosts):
    pass


def container(script, name="main", **members):
    return {"name": name, "image": IMAGE, "command": ["sh", "-c", script], **members}


def pod(name, *containers, namespace="default", **spec):
    spec = {"containers": containers, "restartPolicy": "Never", "terminationGracePeriodSeconds": 2, **spec}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": namespace}, "spec": spec}


def deployment(version):
    """Its page comes from an init container, which reads a ConfigMap and a Secret both as files and as variables."""
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in ("www", "config", "secret")]
    env = [
        {"name": "VERSION", "value": version},
        {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
        {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "web", "key": "password"}}},
    ]
    script = "echo $(VERSION) $IP $greeting `cat /config/greeting` $PASSWORD `cat /secret/password` > /www/index.html"
    init = container(script, "init", env=env, envFrom=[{"configMapRef": {"name": "web"}}], volumeMounts=mounts)
    server = {
        "name": "server",
        "image": IMAGE,
        "args": ["httpd", "-f", "-p", "8080"],
        "workingDir": "/www",
        "volumeMounts": mounts[:1],
        "ports": [{"name": "http", "containerPort": 8080}],
        "resources": {"requests": {"cpu": "250m", "memory": "40Mi"}, "limits": {"memory": "64Mi"}},
        "startupProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 60},
        "readinessProbe": {"httpGet": {"port": "http"}, "timeoutSeconds": 10},
    }
    volumes = [
        {"name": "www", "emptyDir": {}},
        {"name": "config", "configMap": {"name": "web"}},
        {"name": "secret", "secret": {"secretName": "web"}},
    ]
    spec = {"initContainers": [init], "containers": [server], "volumes": volumes, "terminationGracePeriodSeconds": 2}
    template = {"metadata": {"labels": {"app": "web"}}, "spec": spec}
    spec = {"replicas": 3, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}


def curl(*arguments, agent=None):
    """A pod's own address answers only on its agent."""
    return run(*(agent.host.enter() if agent else []), "curl", "-sSf", "--noproxy", "*", "--max-time", 20, *arguments)


def refusal(function, *arguments):
    try:
        output = function(*arguments)
    except Failed as error:
        return str(error).partition("\n")[2]
    raise AssertionError(f"{arguments} has succeeded: {output}")


def until(what, condition):
    return wait_for(what, condition, interval=1.5, ignore=(Failed, OSError, KeyError))


def web_tasks():
    return {task["id"] for task in cluster.tasks() if task["id"].endswith(".server") and task["state"] == "TASK_RUNNING"}


def serving(count, version):
    """Waits until exactly this many pods are ready and answer, and returns them."""

    def answering():
        pods = cluster.read("pods", "-l", "app=web", "--field-selector=status.phase!=Failed")["items"]
        if len(pods) != count or cluster.read("deployment", "web")["status"]["readyReplicas"] != count:
            raise Failed(cluster.kubectl("get", "pods"))
        for status in (each["status"] for each in pods):
            ip = status["podIP"]
            (agent,) = [agent for agent in cluster.agents if agent.ip == status["hostIP"]]
            page = curl(f"http://{ip}:8080/", agent=agent)
            if page != f"{version} {ip} hello hello {PASSWORD} {PASSWORD}\n":
                raise Failed(page)
        return len(web_tasks()) == count and pods

    return until(f"{count} pods of {version}", answering)


def in_phase(name, phase, namespace="default"):
    cluster.kubectl("wait", "-n", namespace, f"pod/{name}", f"--for=jsonpath={{.status.phase}}={phase}", "--timeout=2m")
    return cluster.read("-n", namespace, "pod", name)["status"]


def expect_event(name, text):
    selector = f"--field-selector=involvedObject.name={name}"
    until(f"the event '{text}' of {name}", lambda: text in cluster.kubectl("get", "events", "-A", selector))


def deployments():
    step("a Deployment waits for its ConfigMap, serves, scales and rolls")
    cluster.kubectl("create", "secret", "generic", "web", f"--from-literal=password={PASSWORD}")
    cluster.apply(deployment("v1"))
    until("an event", lambda: "the ConfigMap web does not exist" in cluster.kubectl("get", "events"))
    cluster.kubectl("create", "configmap", "web", "--from-literal=greeting=hello")
    tolerations = {each["key"]: each["tolerationSeconds"] for each in serving(3, "v1")[0]["spec"]["tolerations"]}
    assert tolerations["node.kubernetes.io/unreachable"] == 7 * 24 * 3600, tolerations
    task = next(task for task in cluster.tasks() if task["id"].endswith(".server"))
    assert (task["resources"]["cpus"], task["resources"]["mem"], task["limits"]["mem"]) == (0.25, 40, 64), task
    assert PASSWORD not in json.dumps(cluster.state())
    for path in (cluster.directory / "master0").rglob("*"):
        assert not path.is_file() or PASSWORD.encode() not in path.read_bytes(), path
    cluster.kubectl("scale", "deployment/web", "--replicas=1")
    serving(1, "v1")
    cluster.apply(deployment("v2"))
    serving(3, "v2")


def generic_commands():
    step("the generic commands take a healthy, a waiting and a failing pod")
    cluster.apply(
        pod("good", container("echo to stdout; exec sleep 600")),
        pod("held", container("true", envFrom=[{"configMapRef": {"name": "absent"}}])),
        pod("bad", container("echo no such table >&2; exit 3")),
    )
    missing = "the ConfigMap absent does not exist"
    commands = {
        "list {}": [(0, "running"), (0, "waiting"), (0, "failed")],
        "list {} --attention": [(0, "no workload matches"), (0, "held"), (0, "bad")],
        "status {}": [(0, "running, 1 of 1 ready"), (0, missing), (0, "failed")],
        "why {}": [(0, "running"), (0, missing), (0, "no such table")],
        "logs {}": [(0, "to stdout"), (1, missing), (0, "no such table")],
        "exec {} echo inside": [(0, "inside"), (125, missing), (125, "is not running")],
    }
    for command, expectations in commands.items():
        for name, (status, text) in zip(("good", "held", "bad"), expectations, strict=True):
            expect_output(command.format(name), status, text)
    cluster.kubectl("delete", "pod", "good", "held", "bad", "--grace-period=1")


def expect_output(command, status, text):
    def matches():
        output = run("sh", "-c", f'"$0" {command} 2>&1; echo "exit $?"', PROGRAM, env=cluster.env)
        if text not in output or not output.endswith(f"exit {status}\n"):
            raise Failed(output)
        return True

    until(f"`mesos {command}` to print '{text}'", matches)


def jobs_and_logs():
    step("a Job completes, and kubectl reads logs")
    template = {"spec": pod("", container("seq 30000; echo done >&2"))["spec"]}
    spec = {"completions": 3, "parallelism": 2, "template": template}
    cluster.apply({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "count"}, "spec": spec})
    cluster.kubectl("wait", "job/count", "--for=condition=Complete", "--timeout=4m")
    lines = [*map(str, range(1, 30001)), "done"]
    assert cluster.kubectl("logs", "job/count").split() == lines
    assert cluster.kubectl("logs", "job/count", "--tail=20000").split() == lines[10000:]
    assert cluster.kubectl("logs", "job/count", "--limit-bytes=4") == "1\n2\n"
    assert sorted(cluster.kubectl("logs", "job/count", "--timestamps").split()[1::2]) == sorted(lines)
    assert cluster.kubectl("exec", "deployment/web", "--", "pwd") == "/www\n"
    cluster.apply(pod("slow", container("echo first; sleep 5; echo last")))
    assert until("the followed log", lambda: cluster.kubectl("logs", "-f", "slow")) == "first\nlast\n"


def containers():
    step("restarts, probes, limits, host ports and tokens")
    state = {"volumes": [{"name": "state", "emptyDir": {}}], "restartPolicy": "OnFailure"}
    mounts = [{"name": "state", "mountPath": "/state"}]
    fourth_succeeds = "echo >> /state/runs; n=`wc -l < /state/runs`; echo run $n; [ $n = 4 ] || exit 7"
    probe = {"exec": {"command": ["false"]}, "periodSeconds": 1}
    ports = [{"containerPort": 80, "hostPort": 31999}]
    token_server = container("httpd -f -h /var/run/secrets/kubernetes.io/serviceaccount", ports=ports)
    cluster.apply(
        pod("retries", container(fourth_succeeds, volumeMounts=mounts), **state),
        pod("hangs", container("sleep 1000", livenessProbe=probe)),
        pod("greedy", container("dd if=/dev/zero of=/dev/null bs=200M count=1", resources={"limits": {"memory": "48Mi"}})),
        pod("token", token_server, nodeSelector={"attribute.mesos.apache.org/rack": "r0"}),
        pod("no-image", container("true", image="missing:1"), restartPolicy="Always"),
    )
    (status,) = in_phase("retries", "Succeeded")["containerStatuses"]
    assert (status["restartCount"], status["lastState"]["terminated"]["exitCode"]) == (3, 7), status
    assert cluster.kubectl("logs", "retries", "--previous") == "run 3\n"
    sandboxes = "agent*/data/slaves/*-*/frameworks/*/executors/default.retries.*/runs/latest/containers/*"
    assert len(list(cluster.directory.glob(sandboxes))) in (2, 3)
    in_phase("hangs", "Failed")
    expect_event("hangs", "Health check failed")
    assert in_phase("greedy", "Failed")["containerStatuses"][0]["state"]["terminated"]["reason"] == "OOMKilled"
    expect_event("no-image", "missing:1")
    token = until("the token", lambda: curl(f"http://{cluster.agents[0].ip}:31999/token"))
    server = f"https://{cluster.endpoints('kubernetes.api')[0]}/api"
    assert "v1" in curl("--cacert", cluster.directory / "ca.crt", "-H", f"Authorization: Bearer {token}", server)
    cluster.kubectl("delete", "pod", "retries", "hangs", "greedy", "token", "no-image")


def rights():
    step("a namespace has only the rights of its role")
    for namespace in ("shop", "stranger"):
        cluster.kubectl("create", "namespace", namespace)
        until("its account", lambda namespace=namespace: cluster.read("-n", namespace, "serviceaccount", "default"))
    cluster.mesos("quota", "set", "eng", "--limit", "cpus:0.5")
    writes = container("touch /data/file && id -u", volumeMounts=[{"name": "data", "mountPath": "/data"}])
    cluster.apply(
        pod("plain", writes, namespace="shop", volumes=[{"name": "data", "emptyDir": {}}]),
        pod("root", container("true"), namespace="shop", securityContext={"runAsUser": 0}),
        pod("host", container("true"), namespace="shop", volumes=[{"name": "etc", "hostPath": {"path": "/etc"}}]),
        pod("large", container("true", resources={"requests": {"cpu": "1"}}), namespace="shop"),
        pod("unmapped", container("true"), namespace="stranger"),
    )
    in_phase("plain", "Succeeded", "shop")
    assert cluster.kubectl("logs", "-n", "shop", "plain") == "65534\n"
    expect_event("root", "matches the uid 0")
    expect_event("host", "spec.volumes[0].hostPath")
    expect_event("large", "in the role eng")
    expect_event("unmapped", "has no Mesos role")
    assert [task["role"] for task in cluster.tasks() if task["id"].startswith(("shop.", "stranger."))] == ["eng"]
    cluster.mesos("quota", "set", "eng", "--limit", "cpus:2")
    in_phase("large", "Succeeded", "shop")
    cluster.kubectl("delete", "namespace", "shop", "stranger")


def authentication():
    step("etcd and the kubelet port take only the API server's certificates")
    node = cluster.read("nodes")["items"][0]["status"]
    (ip,) = [each["address"] for each in node["addresses"] if each["type"] == "InternalDNS"]
    port = node["daemonEndpoints"]["kubeletEndpoint"]["Port"]
    urls = {
        "kubelet": f"https://{ip}:{port}/containerLogs/default/slow/main",
        "etcd": f"https://{cluster.endpoints('kubernetes.etcd')[0]}/version",
    }
    for name, url in urls.items():
        own = cluster.directory / f"{name}.pem"
        own.write_text(cluster.mesos("cat", "--task", cluster.instance("kubernetes.api-0")["task"], "--file", own.name))
        request = ["--cacert", cluster.directory / "ca.crt", url]
        assert curl(*request, "--cert", own)
        refusal(curl, *request)
        refusal(curl, *request, "--cert", cluster.directory / "admin.pem")


def restarts():
    step("restarts of the bridge, agents and the master restart no pod, and lose no log")
    before = web_tasks()
    busy = {cluster.agent_with_id(task["slave_id"]) for task in cluster.tasks() if task["id"] in before}
    # After its restart, an agent without a running pod has only the sandboxes to tell it about the bridge.
    idle = next(agent for agent in cluster.agents if agent not in busy)
    cluster.apply(pod("ended", container("echo kept"), nodeName=idle.ip))
    in_phase("ended", "Succeeded")

    def executors():
        return [each["executor_id"] for each in get_json(f"http://{idle.ip}:{idle.port}/containers", cluster.headers)]

    wait_for("its executor to end", lambda: not any(".ended." in executor for executor in executors()))
    cluster.mesos("service", "restart", "kubernetes.bridge", "--wait")
    for agent in (busy.pop(), idle):
        agent.signal(9)
    cluster.kill_master(0)
    cluster.start_master(0)
    cluster.wait_for_agents()
    assert until("logs from the new leader", lambda: cluster.kubectl("logs", "ended")) == "kept\n"
    for each in serving(3, "v2"):
        name = each["metadata"]["name"]
        assert until("a session", lambda name=name: cluster.kubectl("exec", name, "--", "hostname")) == f"{name}\n"
    cluster.kubectl("scale", "deployment/web", "--replicas=4")
    assert [each["status"]["containerStatuses"][0]["restartCount"] for each in serving(4, "v2")] == [0] * 4
    assert before < web_tasks()


def actors():
    step("the containers of a pod are actor nodes in one group")
    cluster.add_image("ping:1", Path(PROGRAM).parent / "examples/ping")
    nodes = [container("exec /opt/ping", name, image="ping:1") for name in ("a", "b")]
    for name, group in (("actors", "shop"), ("misnamed", "two words")):
        definition = pod(name, *nodes)
        definition["metadata"]["annotations"] = {"mesos.group": group}
        cluster.apply(definition)
    expect_event("misnamed", "not the name of a group")
    address = in_phase("actors", "Running")["podIP"]
    until("a peer's reply", lambda: f'"{address}:' in cluster.mesos("state", "shop.a.actors/pinger"))
    assert "counter@" in cluster.mesos("mailbox", "shop.b.actors.default/counter")
    cluster.kubectl("delete", "pod", "actors", "misnamed")


def lost_agent():
    agent = cluster.agent_of("kubernetes.etcd-0")
    cluster.apply(pod("pinned", container("sleep 1000"), nodeName=agent.ip))
    in_phase("pinned", "Running")
    if cluster.agent_of("kubernetes.api-0") is agent:
        cluster.use_api_server("kubernetes.api-1")
    cluster.kill_agent_of("kubernetes.etcd-0")
    assert until("the lost pod", lambda: in_phase("pinned", "Failed"))["reason"] == "AgentLost"
    serving(4, "v2")
    cluster.replace("kubernetes.etcd-0")
    agent.start()
    cluster.wait_ready("kubernetes")


def scaling():
    before = web_tasks()
    cluster.scale("kubernetes.etcd", 2)
    cluster.scale("kubernetes.etcd", 3)
    cluster.use_api_server("kubernetes.api-0")
    serving(4, "v2")
    assert web_tasks() == before
    until("the deletion", lambda: cluster.kubectl("delete", "deployment", "web"))
    until("the tasks to end", lambda: not web_tasks())


def move():
    cluster.move("kubernetes.etcd-1")
    # Without another member, writes need the one that has moved.
    lost = cluster.kill_agent_of("kubernetes.etcd-2")
    cluster.use_api_server("kubernetes.api-1" if cluster.agent_of("kubernetes.api-0") is lost else "kubernetes.api-0")
    until("a write", lambda: cluster.kubectl("annotate", "--overwrite", "namespace/default", "moved=true"))


with KubernetesOnHosts() as cluster:
    cluster.install_kubernetes(namespaces={"default": "*:root", "shop": "eng:nobody=65534"})
    check_packages(cluster, "kubernetes")
    generic_commands()
    for part in (deployments, jobs_and_logs, containers, actors, rights, authentication, restarts, lost_agent, scaling):
        part()
    move()
