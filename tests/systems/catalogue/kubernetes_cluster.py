"""A cluster whose agents can run pods, for the test of the package kubernetes and for the benchmark pod_start."""

import contextlib
import json
import os
from pathlib import Path

from cluster import PROGRAM, Cluster, run, wait_for
from images import busybox_image, libraries_of, use_images
from mirror import use_mirror

IMAGE = "busybox:1"


class Pods:
    """What the clusters with Kubernetes have in common."""

    def __exit__(self, *error):
        super().__exit__(*error)
        # The killed agents leave their cgroups behind.
        for pattern in (f"{self.directory.name}-*", f"*/{self.directory.name}-*"):
            for root in Path("/sys/fs/cgroup").glob(pattern):
                for path, _, _ in os.walk(root, topdown=False):
                    with contextlib.suppress(OSError):
                        os.rmdir(path)

    def add_image(self, tag, program):
        """BusyBox, with the program in /opt and its libraries."""
        files = libraries_of(program)
        files[f"opt/{program.name}"] = program.read_bytes()
        (self.directory / f"images/{tag}.tar").write_bytes(busybox_image(tag, files))

    def connect(self):
        self.use_api_server("kubernetes.api-0")
        wait_for("the Nodes", lambda: self.kubectl("get", "nodes").count(" Ready ") == len(self.agents), interval=1)
        wait_for("the controllers", lambda: self.kubectl("get", "serviceaccount/default", "cm/kube-root-ca.crt"), interval=1)

    def use_api_server(self, instance):
        for name in ("admin.conf", "admin.pem", "ca.crt"):
            (self.directory / name).write_text(self.mesos("cat", "--task", self.instance(instance)["task"], "--file", name))

    def kubectl(self, *arguments, **others):
        return run("kubectl", "--kubeconfig", self.directory / "admin.conf", *arguments, env=self.env, **others)

    def apply(self, *objects):
        self.kubectl("apply", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def read(self, *arguments):
        return json.loads(self.kubectl("get", "-o", "json", *arguments))


class KubernetesCluster(Pods, Cluster):
    def __init__(self, **arguments):
        os.environ["PATH"] = f"{PROGRAM.parent}:{os.environ['PATH']}"
        super().__init__(**arguments)
        # The CNI plug-ins keep their state here. The test has its own mount namespace.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        (use_images(self) / f"{IMAGE}.tar").write_bytes(busybox_image(IMAGE))
        for agent in self.agents:
            agent.flags += ["--isolation=cgroups/mem", f"--cgroups_root={self.directory.name}-{agent.name}"]

    def install_kubernetes(self, **options):
        use_mirror(self)
        self.install("kubernetes", control_plane_hosts=".*", **self.enrol("kubernetes"), **options)
        self.connect()
