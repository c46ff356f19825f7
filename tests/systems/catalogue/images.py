"""Builds container images for a cluster's agents."""

import hashlib
import io
import json
import tarfile
from pathlib import Path

from cluster import run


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


def busybox_image(tag, files=None, user=""):
    """As `docker save` writes it."""
    links = [f"bin/{name}" for name in run("/bin/busybox", "--list").split() if name != "busybox"]
    layer = archive({"bin/busybox": Path("/bin/busybox").read_bytes()} | (files or {}), links)
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    config = {"os": "linux", "config": {"Cmd": ["sh"], "Env": ["PATH=/bin"], "User": user}, "rootfs": rootfs}
    manifest = [{"Config": "config.json", "RepoTags": [tag], "Layers": ["layer.tar"]}]
    texts = {"config.json": config, "manifest.json": manifest}
    return archive({"layer.tar": layer} | {name: json.dumps(value).encode() for name, value in texts.items()})


def libraries_of(program):
    """An image has no ld.so.cache, so a library outside the default directories goes into /lib."""
    paths = [Path(word) for word in run("ldd", program).split() if word.startswith("/")]
    defaults = ("/lib", "/usr/lib")
    return {str(path)[1:] if str(path).startswith(defaults) else f"lib/{path.name}": path.read_bytes() for path in paths}


def use_images(cluster):
    """Lets the agents run images, and returns the directory for the files TAG.tar. Call it before they start."""
    images = cluster.directory / "images"
    images.mkdir()
    for agent in cluster.agents:
        agent.flags.remove("--no-switch_user")
        agent.flags += [
            "--image_providers=docker",
            f"--docker_registry={images}",
            f"--docker_store_dir={agent.work_dir}/store",
        ]
    return images
