"""Services, DNS and claims, with a guestbook whose tiers are on different hosts."""

import json
import platform
from pathlib import Path

import kubernetes_pods
from cluster import Failed, step, wait_for
from kubernetes_site import KubernetesSite

NAMESPACE = "book"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"


def until(what, condition):
    return wait_for(what, condition, timeout=180, interval=1.5, ignore=(Failed, OSError, LookupError))


class Guestbook:
    def __init__(self, site):
        self.site = site
        self.guests = set()

    def kubectl(self, *arguments, **others):
        return self.site.kubectl("-n", NAMESPACE, *arguments, **others)

    def read(self, *arguments):
        return self.site.read("-n", NAMESPACE, *arguments)

    def create(self, kind, name, spec, version="v1"):
        self.site.apply(
            {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": NAMESPACE}, "spec": spec}
        )

    def pod(self, app):
        return self.read("pods", "-l", f"app={app}", "--field-selector=status.phase=Running")["items"][0]

    def in_frontend(self, script):
        return self.kubectl("exec", "deployment/frontend", "--", "sh", "-ec", script, timeout=30)

    def expect_event(self, text):
        until(f"the event '{text}'", lambda: text in self.kubectl("get", "events"))

    def volumes(self):
        return list(self.site.directory.glob("a*/data/agent/volumes/roles/lab/kubernetes.pvc-*"))

    def sign(self, name):
        """Through the node port of every host. All earlier names must still be there."""
        self.guests.add(name)
        for agent in self.site.agents:
            request = f"curl -sSf --max-time 5 http://{agent.ip}:30088/cgi-bin/sign?{name}"
            listed = until(f"the guestbook on {agent.name}", lambda request=request: self.site.laptop.run(request).split())
            assert listed == sorted(self.guests), listed

    def start(self):
        step("the guestbook starts once an administrator maps its namespace, which restarts nothing")
        self.kubectl("create", "namespace", NAMESPACE)
        self.kubectl("apply", "-f", Path(__file__).with_name("guestbook.yaml"))
        self.expect_event(f"mesos kubernetes map {NAMESPACE}")
        bridge = self.site.instance("kubernetes.bridge-0")["task"]
        self.site.laptop.refuses(f"mesos kubernetes map {NAMESPACE} lab:root", "administrator")
        self.site.mesos("kubernetes", "map", NAMESPACE, "lab:nobody")
        assert self.site.laptop.run("mesos kubernetes namespaces").split()[4:7] == [NAMESPACE, "lab", "nobody"]
        self.sign("ada")
        assert self.pod("redis")["status"]["hostIP"] != self.pod("frontend")["status"]["hostIP"]
        assert self.site.instance("kubernetes.bridge-0")["task"] == bridge
        arch = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
        assert len(self.read("nodes", "-l", f"kubernetes.io/arch={arch}")["items"]) == len(self.site.agents)

    def names(self):
        step("variables and names")
        address = self.read("service", "redis-leader")["spec"]["clusterIP"]
        assert self.in_frontend("echo $REDIS_LEADER_PORT $KUBERNETES_SERVICE_HOST") == f"tcp://{address}:6379 10.96.0.1\n"
        assert f" addr={self.pod('frontend')['status']['podIP']}:" in self.in_frontend(
            "redis-cli -h redis-0.members client info"
        )
        assert self.in_frontend("seq 100000 | redis-cli -h redis-leader -x echo | grep -c .") == "100000\n"
        assert f"6379 redis-0.members.{DOMAIN}" in self.in_frontend(f"nslookup -type=srv _client._tcp.members.{DOMAIN}")
        assert self.kubectl("exec", "redis-0", "--", "hostname", "-f") == f"redis-0.members.{DOMAIN}\n"
        assert "NXDOMAIN" in self.in_frontend(f"nslookup absent.{DOMAIN} || true")
        assert "ada" in self.in_frontend("wget -qO- http://frontend/cgi-bin/sign?ada")

        master = self.site.master
        master.run(f"setsid mesos dns --master {master.ip} --listener {master.ip} >$DISK/dns.log 2>&1 &")
        for name, target, ip in (("inside", f"redis-leader.{DOMAIN}", address), ("outside", "leader.mesos", master.ip)):
            self.create("Service", name, {"type": "ExternalName", "externalName": target})
            until(
                target, lambda name=name, ip=ip: f"Address: {ip}\n" in self.in_frontend(f"nslookup -type=a {name}.{DOMAIN}")
            )

        token = self.in_frontend("cat /var/run/secrets/kubernetes.io/serviceaccount/token")
        request = (
            f"curl -sSf --max-time 5 --cacert {self.site.directory}/ca.crt --oauth2-bearer {token} https://10.96.0.1/api"
        )
        assert json.loads(self.site.agents[0].run(request))["versions"] == ["v1"]

    def unsupported(self):
        step("what is not supported raises an event")
        self.create("NetworkPolicy", "deny", {"podSelector": {}}, "networking.k8s.io/v1")
        self.create("Service", "public", {"type": "LoadBalancer", "ports": [{"port": 80}]})
        for name, mode, size in (("shared", "ReadWriteMany", "1Mi"), ("huge", "ReadWriteOnce", "1Ti")):
            self.create("PersistentVolumeClaim", name, {"accessModes": [mode], "resources": {"requests": {"storage": size}}})
            volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]
            self.create("Pod", name, {"containers": [{"name": "main", "image": "busybox:1"}], "volumes": volumes})
        for text in ("does not enforce network policies", "use its node port", "use ReadWriteOnce", "reserve 1048576 MiB"):
            self.expect_event(text)
        self.kubectl("delete", "pod,pvc", "shared", "huge")

    def host_path(self):
        step("a claim of a hostPath needs the grant")
        for agent in self.site.agents:
            agent.run("mkdir -p /run/notes; echo from the host >/run/notes/note")
        common = {"accessModes": ["ReadWriteOnce"], "storageClassName": "manual"}
        size = {"storage": "1Mi"}
        self.create("PersistentVolume", "notes", {**common, "capacity": size, "hostPath": {"path": "/run/notes"}})
        self.create("PersistentVolumeClaim", "notes", {**common, "resources": {"requests": size}})
        mounts = [{"name": "notes", "mountPath": "/notes"}]
        reader = {"name": "main", "image": "busybox:1", "command": ["cat", "/notes/note"], "volumeMounts": mounts}
        volumes = [{"name": "notes", "persistentVolumeClaim": {"claimName": "notes"}}]
        self.create("Pod", "reader", {"containers": [reader], "volumes": volumes, "restartPolicy": "Never"})
        self.expect_event("hostPath=/run/notes")
        self.site.mesos("kubernetes", "map", NAMESPACE, "lab:nobody:hostPath=/run/notes")
        assert until("the note", lambda: self.kubectl("logs", "reader")) == "from the host\n"

    def restarts(self):
        step("the data and the mapping outlast the bridge and the pod")
        for service in ("bridge", "node"):
            self.site.mesos("service", "restart", f"kubernetes.{service}", "--wait")
        self.kubectl("delete", "pod", "redis-0")
        self.sign("grace")

    def restore(self):
        step("etcd goes back to an earlier state")
        (data,) = self.site.directory.glob("a*/data/agent/volumes/roles/services/kubernetes.etcd.*")
        (host,) = [agent for agent in self.site.agents if agent.disk in data.parents]
        etcd = host.run("pgrep --exact etcd").strip()
        host.run(f"kill -STOP {etcd}; cp -a {data}/etcd {data}/saved; kill -CONT {etcd}")
        lost = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"lost-{index}"}} for index in range(500)]
        self.site.apply(*lost)
        self.kubectl("run", "forgotten", "--image=busybox:1", "--", "sleep", "1000")
        self.kubectl("wait", "pod/forgotten", "--for=condition=Ready", "--timeout=2m")
        assert "forgotten" in self.site.mesos("ps")
        host.run(f"kill -STOP {etcd}; rm -r {data}/etcd; mv {data}/saved {data}/etcd; kill -KILL {etcd}")
        for service in ("api", "controllers", "scheduler", "node"):
            self.site.mesos("service", "restart", f"kubernetes.{service}", "--wait")
        assert "forgotten" not in self.kubectl("get", "pods")
        until("the end of the forgotten pod", lambda: "forgotten" not in self.site.mesos("ps"))
        self.kubectl("delete", "pod", "redis-0")
        self.sign("edsger")

    def move(self):
        (agent,) = [agent for agent in self.site.agents if agent.ip == self.pod("redis")["status"]["hostIP"]]
        self.site.move([agent])
        until("the API server", lambda: self.site.use_api_server("kubernetes.api-0") or self.kubectl("version", timeout=10))
        self.sign("barbara")

    def delete(self):
        step("only the deletion of its claim destroys the volume")
        self.kubectl("delete", "statefulset", "redis", "--cascade=foreground")
        assert len(self.volumes()) == 1
        self.kubectl("delete", "pvc", "data-redis-0")
        until("the volume to go", lambda: not self.volumes() and "data-redis-0" not in self.kubectl("get", "pv"))


def check_authority(site):
    step("a host outside the control plane has no key of the authority, and its credentials read no other Secret")
    (key,) = {path.read_text() for path in site.directory.glob("a*/data/agent/slaves/**/tokens.key")}
    line = site.master.run("openssl pkey", input=key).splitlines()[2]
    search = f"cat /proc/[0-9]*/environ 2>/dev/null | grep -acF -e '{line}' || true"
    *control_plane, worker = site.agents
    assert any(int(agent.run(search)) for agent in control_plane)
    assert int(worker.run(search)) == 0

    sandbox = next(worker.disk.glob("data/agent/slaves/**/proxy.conf")).parent
    prologue = f"cd {sandbox}; NODE_PASSWORD=$(cat private/NODE_PASSWORD); . ./bootstrap.sh"
    request = "curl -s -o /dev/null -w %{http_code} --cacert ca.crt https://$(cat server)/$secrets"
    for credential in ("--cert node.pem", "--cert proxy.pem", "--oauth2-bearer $token_id.$token_secret"):
        assert worker.run("bash", input=f"{prologue}; {request} {credential}") == "403"


if __name__ == "__main__":
    with KubernetesSite() as site:
        # The hosts are named after their addresses. This excludes a3.
        site.install_kubernetes(etcd_members=1, replicas=1, control_plane_hosts="10.0.0.1[^3]")
        check_authority(site)
        book = Guestbook(site)
        book.start()
        book.names()
        book.unsupported()
        book.host_path()
        kubernetes_pods.check(site)
        book.restarts()
        book.restore()
        book.move()
        book.delete()
