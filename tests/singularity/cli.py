"""singularity-cli deploys a service with an artifact behind a load balancer with Singularity's API. The service then fails
until it is paused, and its owner gets mail.
"""

import hashlib
import json
import os
import socketserver
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster import MASTER, PROGRAM, Cluster, get_json, run, step, wait_for

HOST = "http://127.0.0.1:7099/singularity"
ARTIFACT = b'until [ -e "$1" ]; do sleep 0.2; done; exit 1\n'
upstreams, changes, mails = set(), {}, []


class Web(BaseHTTPRequestHandler):
    """Serves the artifact, and is a balancer that applies each change when it is first polled."""

    def do_POST(self):
        change = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        assert change["loadBalancerService"]["serviceBasePath"] == "/app"
        changes[change["loadBalancerRequestId"]] = change
        self.reply(b'{"loadBalancerState": "WAITING"}')

    def do_GET(self):
        if self.path == "/run.sh":
            return self.reply(ARTIFACT)
        change = changes[self.path.removeprefix("/balancer/")]
        upstreams.difference_update(each["upstream"] for each in change["removeUpstreams"])
        upstreams.update(each["upstream"] for each in change["addUpstreams"])
        self.reply(b'{"loadBalancerState": "SUCCESS"}')

    def reply(self, body):
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments):
        pass


class Smtp(socketserver.StreamRequestHandler):
    def handle(self):
        self.wfile.write(b"220 ready\r\n")
        for line in self.rfile:
            if line.startswith(b"DATA"):
                self.wfile.write(b"354 go on\r\n")
                mails.append(b"".join(iter(self.rfile.readline, b".\r\n")).decode())
            self.wfile.write(b"250 ok\r\n")


def cli(*arguments):
    output = run("singularity", *arguments, env={**os.environ, "SINGULARITY_HOST": HOST, "LC_ALL": "C.UTF-8"})
    assert "error" not in output, output
    return output


def sync(deploy_id, checksum):
    artifact = {"name": "run", "filename": "run.sh", "url": "http://127.0.0.1:8000/run.sh", "md5sum": checksum}
    request = {"id": "app", "requestType": "SERVICE", "instances": 2, "loadBalanced": True, "owners": ["ops@example.org"]}
    deploy = {
        "id": deploy_id,
        "resources": {"cpus": 0.1, "memoryMb": 64, "numPorts": 1},
        "customExecutorCmd": "/usr/local/bin/singularity-executor",
        "executorData": {"cmd": "sh run.sh", "extraCmdLineArgs": [str(broken)], "externalArtifacts": [artifact]},
        "considerHealthyAfterRunningForSeconds": 0,
        "serviceBasePath": "/app",
        "loadBalancerGroups": ["external"],
    }
    (cluster.directory / "app.json").write_text(json.dumps({"request": request, "deploy": deploy}))
    cli("request", "sync", "--file", cluster.directory / "app.json")
    return wait_for("the result", lambda: get_json(f"{HOST}/api/history/request/app/deploy/{deploy_id}").get("deployResult"))


def show():
    return json.loads(cli("request", "get", "app", "--json"))


def settle(count):
    """Waits until exactly `count` tasks run and the balancer has them, and returns their ids."""

    def is_settled():
        tasks = get_json(f"{HOST}/api/tasks/active")
        ports = {task["mesosTask"]["resources"][0]["ranges"]["range"][0]["begin"] for task in tasks}
        ids = get_json(f"{HOST}/api/tasks/ids/request/app")
        return len(tasks) == len(ids["healthy"]) == count and upstreams == {f"127.0.0.1:{port}" for port in ports}

    wait_for(f"{count} tasks", is_settled)
    return {task["id"] for task in show()["taskIds"]["healthy"]}


with Cluster(agents=2, services=False) as cluster:
    broken = cluster.directory / "broken"
    for server in ThreadingHTTPServer(("127.0.0.1", 8000), Web), socketserver.ThreadingTCPServer(("127.0.0.1", 2525), Smtp):
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
    flags = ["--load_balancer_uri=http://127.0.0.1:8000/balancer"]
    flags += ["--mail_server=127.0.0.1:2525", "--mail_from=s@example.org"]
    flags += ["--cooldown_failures=2", "--cooldown_delay=2secs", "--pause_after_cooldowns=1", "--lease_ttl=2mins"]
    cluster.spawn("singularity", PROGRAM, "start", "singularity", f"--master={MASTER}", *flags)
    wait_for("Singularity", lambda: get_json(f"{HOST}/api/state"))

    step("an artifact with a wrong checksum, then with the right one")
    result = sync("v1", "0" * 32)
    assert result["deployState"] == "FAILED" and "md5" in result["message"].lower(), result
    assert sync("v2", hashlib.md5(ARTIFACT).hexdigest())["deployState"] == "SUCCEEDED"
    first = settle(2)
    assert "app" in cli("request", "list") and "v2" in cli("request", "get", "app")
    # The client's command `state` has a syntax error in Python 3.
    assert all(task in cli("task", "list", "--json") for task in first)

    step("scale, bounce and pause")
    cli("request", "scale", "app", "3")
    second = settle(3)
    assert first < second
    cli("request", "bounce", "app")
    assert not second & settle(3)
    cli("request", "pause", "--kill-tasks", "app")
    settle(0)
    cli("request", "unpause", "app")
    settle(3)

    step("it keeps failing")
    broken.touch()
    wait_for("the pause", lambda: show()["state"] == "PAUSED")
    wait_for("the mail", lambda: any("app has been paused" in mail and "To: ops@example.org" in mail for mail in mails))
    cli("request", "delete", "app")
    wait_for("the removal", lambda: get_json(f"{HOST}/api/requests") == [] and not upstreams)
