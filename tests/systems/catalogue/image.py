"""The package redis runs from an image that this test builds, as the image's user, and keeps its data through a restart."""

import shutil
from pathlib import Path

from cluster import run, step, wait_for
from images import busybox_image, libraries_of, use_images
from separate_hosts import SeparateHosts

files = {"etc/passwd": b"root:x:0:0::/:/bin/sh\nredis:x:999:999::/:/bin/sh\n"}
# The server is the same binary as redis-check-rdb.
for name, source in (("redis-server", "redis-check-rdb"), ("redis-cli", "redis-cli")):
    program = Path(shutil.which(source))
    files |= {f"bin/{name}": program.read_bytes(), **libraries_of(program)}


def ask(*command):
    host, port = cluster.endpoints("redis")[0].split(":")
    return run("redis-cli", "-h", host, "-p", port, "--pass", cluster.password("redis"), *command).strip()


cluster = SeparateHosts(agents=1)
(use_images(cluster) / "redis:test.tar").write_bytes(busybox_image("redis:test", files, user="redis"))
with cluster:
    cluster.install("redis", nodes=1, image="redis:test")
    wait_for("a write", lambda: ask("set", "greeting", "hello") == "OK")
    program = cluster.instance("redis.node-0")["program"]
    assert (program["source"], program["origin"]) == ("image", "redis:test"), program

    step("restart")
    cluster.mesos("service", "restart", "redis", "--wait")
    assert ask("get", "greeting") == "hello"
    owners = {path.stat().st_uid for path in cluster.agents[0].work_dir.glob("volumes/**/*.aof")}
    assert owners == {999}, owners
