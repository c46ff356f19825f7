"""A cluster whose agents can run pods, for the test of the package kubernetes and for the benchmark pod_start."""

import contextlib
import hashlib
import io
import json
import os
import tarfile
from pathlib import Path

from cluster import PROGRAM, Cluster, run, wait_for

IMAGE = "busybox:1"


def archive(files, links=()):
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            entry.mode = 0o755
            tar.addfile(entry, io.BytesIO(content))
        for name in links:
            entry = tarfile.TarInfo(name)
            entry.type = tarfile.SYMTYPE
            entry.linkname = "busybox"
            tar.addfile(entry)
    return data.getvalue()


def busybox_image(tag=IMAGE, files=None):
    """As `docker save` writes it."""
    links = [f"bin/{name}" for name in run("/bin/busybox", "--list").split() if name != "busybox"]
    layer = archive({"bin/busybox": Path("/bin/busybox").read_bytes()} | (files or {}), links)
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    config = {"os": "linux", "config": {"Cmd": ["sh"], "Env": ["PATH=/bin"]}, "rootfs": rootfs}
    manifest = [{"Config": "config.json", "RepoTags": [tag], "Layers": ["layer.tar"]}]
    texts = {"config.json": config, "manifest.json": manifest}
    return archive({"layer.tar": layer} | {name: json.dumps(value).encode() for name, value in texts.items()})


class KubernetesCluster(Cluster):
    def __init__(self, **arguments):
        super().__init__(**arguments)
        # The CNI plug-ins keep their state here. The test has its own mount namespace.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        images = self.directory / "images"
        images.mkdir()
        (images / f"{IMAGE}.tar").write_bytes(busybox_image())
        for agent in self.agents:
            agent.flags.remove("--no-switch_user")
            agent.flags += [
                "--image_providers=docker",
                f"--docker_registry={images}",
                f"--docker_store_dir={agent.work_dir}/store",
                "--isolation=cgroups/mem",
                f"--cgroups_root={self.directory.name}-{agent.name}",
            ]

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
        files = {path[1:]: Path(path).read_bytes() for path in run("ldd", program).split() if path.startswith("/")}
        files[f"opt/{program.name}"] = program.read_bytes()
        (self.directory / f"images/{tag}.tar").write_bytes(busybox_image(tag, files))

    def install_kubernetes(self, **options):
        program = self.directory / "program"
        (program / "bin").mkdir(parents=True)
        (program / "bin/mesos").symlink_to(PROGRAM)
        authority = run(*"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kubernetes -keyout -".split())
        (self.directory / "ca.pem").write_text(authority)
        self.mesos("secret", "put", "services/kubernetes-ca", input=authority)
        self.install("kubernetes", path=program, **self.enrol("kubernetes"), **options)
        self.use_api_server("kubernetes.api-0")
        wait_for("the Nodes", lambda: self.kubectl("get", "nodes").count(" Ready ") == len(self.agents), interval=1)
        wait_for("the controllers", lambda: self.kubectl("get", "serviceaccount/default", "cm/kube-root-ca.crt"), interval=1)

    def use_api_server(self, instance):
        for name in ("admin.conf", "admin.pem"):
            (self.directory / name).write_text(self.mesos("cat", "--task", self.instance(instance)["task"], "--file", name))

    def kubectl(self, *arguments, **others):
        return run("kubectl", "--kubeconfig", self.directory / "admin.conf", *arguments, env=self.env, **others)

    def apply(self, *objects):
        self.kubectl("apply", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def read(self, *arguments):
        return json.loads(self.kubectl("get", "-o", "json", *arguments))
