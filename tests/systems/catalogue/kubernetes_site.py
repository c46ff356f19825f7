"""A `Site` whose agents can run pods. Its commands run as the administrator.

`tests/systems/kubernetes catalogue/kubernetes_site` starts one without Kubernetes and keeps it, for trying out the manual.
"""

import os
import shlex
import shutil
from pathlib import Path

from cluster import PROGRAM, TIMEOUT, settings, step
from images import busybox_image, libraries_of
from kubernetes_cluster import IMAGE, Pods
from site_cluster import Site


def redis_files():
    """Debian's redis-check-rdb is the server under another name."""
    files = {}
    for name, source in (("redis-server", "redis-check-rdb"), ("redis-cli", "redis-cli")):
        program = Path(shutil.which(source))
        files |= {f"bin/{name}": program.read_bytes(), **libraries_of(program)}
    return files


class KubernetesSite(Pods, Site):
    def __enter__(self):
        self.env = {"PATH": os.environ["PATH"], "HOME": str(self.directory)}
        (self.directory / "images").mkdir()
        for tag, files in ((IMAGE, None), ("busybox:latest", None), ("redis:7", redis_files())):
            (self.directory / f"images/{tag}.tar").write_bytes(busybox_image(tag, files))
        self.start()
        return self

    def agent_flags(self, agent):
        return {
            **super().agent_flags(agent),
            "image_providers": "docker",
            "docker_registry": str(self.directory / "images"),
            "docker_store_dir": "/var/lib/mesos/store",
            "isolation": "cgroups/mem",
            "cgroups_root": f"{self.directory.name}-{agent.name}",
        }

    def join(self, agent):
        agent.run(f"mount -t tmpfs none /usr/local/sbin; ln -s {PROGRAM} /usr/local/sbin/mesos")
        # The route ends at the switch. Only a test that needs an outside DNS server starts one on the master's host.
        agent.run(f"ip route add default via {self.switch}")
        agent.run(f"rm -f /etc/resolv.conf; echo nameserver {self.master.ip} >/etc/resolv.conf")
        super().join(agent)

    def mesos(self, *arguments, **others):
        return self.master.run(shlex.join(["mesos", *map(str, arguments)]), timeout=3 * TIMEOUT, **others)

    def instance(self, name):
        return self.json("service", "ps", name)[0]

    def install_kubernetes(self, user="root", **options):
        step("install kubernetes")
        self.mesos("user", "add", "task/services/kubernetes", "--framework", "--no-password")
        self.mesos("package", "install", "kubernetes", "--user", user, *settings(options), "--wait")
        self.connect()


if __name__ == "__main__":
    with KubernetesSite() as site:
        site.hold()
