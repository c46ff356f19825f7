"""`dcos package` and `mesos package` with a native package and a Universe package, as several kinds of callers."""

import base64
import functools
import http.server
import json
import sys
import threading

from cluster import MASTER, PROGRAM, SCHEDULER, Cluster, Failed, get_json, run, step, wait_for

MARATHON = "127.0.0.1:8080"
STANDBY = "127.0.0.1:7081"
# dcoscli uses names that Python 3.10 has moved.
DCOS = """
import collections, collections.abc, sys
vars(collections).update({name: getattr(collections.abc, name) for name in collections.abc.__all__})
from dcoscli.main import main
sys.exit(main())
"""
TEXT = 'a "quoted", <b> & \\ {{x}} é\nline'

STACK = """
name: idle
package: { version: 1.0.0, description: Sleeps, notes: Sleeping now }
options:
  count: { type: integer, default: 1, minimum: 1 }
services:
  main: { instances: "{{ options.count }}", mem: 32, command: exec sleep 3600 }
"""
TEMPLATE = """{
  "id": "{{service.name}}",
  "cmd": "printf %s \\"$TEXT\\" > {{resource.assets.uris.output}}; exec sleep 3600",
  "instances": {{service.instances}}, "cpus": 0.1, "mem": 32,
  {{#service.user}}"user": "{{service.user}}",{{/service.user}}
  "env": { "TEXT": "{{{service.text}}}" }
}"""
OPTIONS = {
    "name": {"type": "string", "default": "hello"},
    "instances": {"type": "integer", "default": 1},
    "text": {"type": "string", "default": "hi"},
    "user": {"type": "string"},
}
CONFIG = {"type": "object", "properties": {"service": {"type": "object", "properties": OPTIONS}}}
PACKAGE = {"packagingVersion": "3.0", "name": "hello", "description": "Greets", "postUninstallNotes": "Goodbye"}


def dcos(*words, at=SCHEDULER, user=None, options=None):
    if options:
        words += (f"--options={write('options.json', json.dumps(options))}",)
    login = f"{user}:secret-{user}@" if user else ""
    env = {**cluster.env, "DCOS_URL": f"http://{login}{at}", "DCOS_REPORTING": "false"}
    return run(sys.executable, "-W", "ignore", "-c", DCOS, "package", *words, env=env, cwd=cluster.directory)


def refused(why, command, *words, **others):
    try:
        output = command(*words, **others)
    except Failed as error:
        assert why in str(error), error
    else:
        raise AssertionError(f"{words} succeeded: {output}")


def write(name, text):
    path = cluster.directory / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def installed(**caller):
    return {package["name"]: package["apps"] for package in json.loads(dcos("list", "--json", **caller))}


def start_marathon(*flags):
    process = cluster.spawn("marathon", PROGRAM, "marathon", f"--master={MASTER}", *flags)
    wait_for("Marathon", lambda: cluster.mesos("app", "list", "--json"))
    return process


def serve_repositories():
    """Returns the URL of an index with two versions of the package hello. Writes the same as directories."""
    resource = {"assets": {"uris": {"output": str(cluster.directory / "output")}}}
    marathon = {"v2AppMustacheTemplate": base64.b64encode(TEMPLATE.encode()).decode()}
    packages = []
    for release, version in enumerate(["old", "new"]):
        package = {**PACKAGE, "version": version}
        packages.append({**package, "releaseVersion": release, "config": CONFIG, "resource": resource, "marathon": marathon})
        for name, content in [("package", package), ("config", CONFIG), ("resource", resource)]:
            write(f"packages/H/hello/{release}/{name}.json", json.dumps(content))
        write(f"packages/H/hello/{release}/marathon.json.mustache", TEMPLATE)
    write("served/index.json", json.dumps({"packages": packages}))
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=cluster.directory / "served")
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}/index.json"


def native_package():
    step("a native package, without Marathon")
    cluster.mesos("package", "repo", "add", "own", write("own/idle.yaml", STACK).parent)
    assert "Sleeps" in dcos("search", "idl*")
    assert json.loads(dcos("describe", "idle", "--config"))["properties"]["count"]["minimum"] == 1
    refused("below the minimum", dcos, "install", "idle", "--yes", options={"count": 0})
    assert "Sleeping now" in dcos("install", "idle", "--yes", options={"count": 2, "service": {"name": "nap"}})
    cluster.wait_ready("nap")
    assert len(cluster.instances("nap")) == 2
    assert installed() == {"idle": ["/nap"]}
    dcos("uninstall", "idle", "--yes")
    wait_for("the stack to stop", lambda: not cluster.instances("nap"))


def repository():
    step("a Universe repository")
    refused("404", dcos, "repo", "add", "universe", f"{index}.missing")
    dcos("repo", "add", "universe", index)
    assert f"universe: {index}" in dcos("repo", "list")
    assert json.loads(dcos("describe", "hello", "--package-versions")) == ["new", "old"]
    app = json.loads(dcos("describe", "hello", "--app", "--render", "--package-version=old"))
    assert (app["env"], app["labels"]["DCOS_PACKAGE_VERSION"]) == ({"TEXT": "hi"}, "old"), app
    refused("needs Marathon", dcos, "install", "hello", "--yes")


def universe_package():
    step("a Universe package")
    dcos("install", "hello", "--yes", options={"service": {"text": TEXT}})
    wait_for("the task's output", lambda: (cluster.directory / "output").read_text() == TEXT)
    refused("already exists", dcos, "install", "hello", "--yes")
    dcos("install", "hello", "--yes", at=STANDBY, options={"service": {"name": "second", "instances": 0}})
    assert installed() == {"hello": ["/hello", "/second"]}
    refused("--app-id", dcos, "uninstall", "hello", "--yes")
    dcos("uninstall", "hello", "--app-id=/second", "--yes")
    assert installed() == {"hello": ["/hello"]}
    dcos("uninstall", "hello", "--all", "--yes")
    assert get_json(f"http://{MARATHON}/v2/apps")["apps"] == []
    dcos("repo", "remove", "universe")


def own_command():
    step("mesos package")
    package = functools.partial(cluster.mesos, "package")
    package("repo", "add", "universe", "packages")
    assert "Greets" in package("search", "hello")
    assert "service.instances" in package("describe", "hello")
    package("install", "hello", "--name=third", "--set=service.instances=0")
    assert json.loads(package("list", "--json"))[-1] == {"app": "/third", "package": "hello", "version": "new"}
    assert "Goodbye" in package("uninstall", "/third")
    assert "/fourth is deployed" in package("install", "hello", "--name=fourth")
    package("uninstall", "/fourth")


def users():
    step("Marathon decides what a user may do")
    member = ["--role=eng", "--run-as=nobody"]
    for name, grant in [("ada", ["--administrator"]), ("bob", member), ("vic", ["--viewer"])]:
        cluster.mesos("user", "add", name, *grant, "--password-file", write("password", f"secret-{name}"))

    def install(caller, name, **options):
        service = {"name": name, "instances": 0, **options}
        dcos("install", "hello", "--yes", at=STANDBY, user=caller, options={"service": service})

    for daemon in (SCHEDULER, STANDBY, MARATHON):
        wait_for("the policy", lambda daemon=daemon: knows_last_user(daemon))
    install("ada", "hidden")
    install("bob", "eng/web")
    refused("Marathon did not accept", install, "bob", "eng/root", user="root")
    refused("Marathon did not accept", install, "vic", "eng/viewer")
    assert installed(user="bob") == {"hello": ["/eng/web"]}
    assert installed(user="vic") == {"hello": ["/eng/web", "/hidden"]}
    refused("Marathon did not accept", dcos, "uninstall", "hello", "--app-id=/hidden", "--yes", user="vic")
    refused("not authorized", dcos, "repo", "add", "more", index, user="bob")
    refused("not authorized", dcos, "repo", "remove", "universe", user="bob")


def knows_last_user(daemon):
    def status(*flags):
        return run("curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", *flags, f"http://{daemon}/metrics/snapshot")

    return status() == "401" and status("--user", "vic:secret-vic") == "200"


with Cluster(agents=1) as cluster:
    cluster.spawn("standby", PROGRAM, "start", "services", f"--master={MASTER}", "--port=7081")
    index = serve_repositories()
    native_package()
    repository()
    marathon = start_marathon()
    universe_package()
    own_command()

    step("Marathon's own credentials keep anonymous callers out")
    marathon.terminate()
    marathon.wait()
    start_marathon("--http_credentials=ops:secret")
    refused("requires authentication", dcos, "install", "hello", "--yes")
    users()
