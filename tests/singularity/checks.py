"""On a cluster with users: health checks by HTTP/2 and by a file, the acceptance hook, a recurrence rule, and the routes
that ask a task's agent. All calls go through a standby.
"""

import base64
import json
import threading
import urllib.error
import urllib.parse
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster import MASTER, PROGRAM, Cluster, run, step, wait_for

# It speaks no HTTP/1.1.
SERVER = """
const http2 = require("http2"), fs = require("fs"), pem = process.argv[2] && fs.readFileSync(process.argv[2]);
const server = pem ? http2.createSecureServer({ key: pem, cert: pem }) : http2.createServer();
server.on("request", (request, response) => response.end("ok")).listen(process.env.PORT, "127.0.0.1");
"""
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
questions = []


class Hook(BaseHTTPRequestHandler):
    """Decides as the deploy's metadata says."""

    def do_POST(self):
        questions.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"state": questions[-1]["deploy"]["metadata"]["verdict"]}).encode())

    def log_message(self, *arguments):
        pass


def send(path, body=None, user="ada", port=7100):
    login = base64.b64encode(f"{user}:{user}-password".encode()).decode()
    headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    return opener.open(urllib.request.Request(f"http://127.0.0.1:{port}/singularity/api/{path}", data, headers), timeout=60)


def call(*arguments, **others):
    return json.loads(send(*arguments, **others).read() or "null")


def status(*arguments, **others):
    try:
        return send(*arguments, **others).status
    except urllib.error.HTTPError as error:
        return error.code


def deploy(request, deploy_id, **members):
    resources = {"cpus": 0.1, "memoryMb": 128, "numPorts": 1}
    call("deploys", {"deploy": {"requestId": request, "id": deploy_id, "resources": resources, **members}})
    result = wait_for("the result", lambda: call(f"history/request/{request}/deploy/{deploy_id}").get("deployResult"))
    return result["deployState"]


def healthy():
    return [task["id"] for task in call("tasks/ids/request/web")["healthy"]]


with Cluster(agents=1, services=False) as cluster:
    threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", 8000), Hook).serve_forever, daemon=True).start()
    for user, *rights in ("admin", "--administrator"), ("ada", "--role=eng", "--run-as=root"), ("bob", "--role=ops"):
        cluster.mesos("user", "add", user, *rights, "--password-file=-", input=f"{user}-password")
    cluster.log_in("admin", "admin-password")
    flags = [f"--master={MASTER}", "--lease_ttl=2mins", "--acceptance_hook=http://127.0.0.1:8000/"]
    for port in 7099, 7100:
        cluster.spawn(f"singularity{port}", PROGRAM, "start", "singularity", f"--port={port}", *flags)
        wait_for("Singularity", lambda port=port: call("state/task-reconciliation", user="admin", port=port))

    step("health checks by HTTP/2, with and without TLS")
    server, pem = cluster.directory / "server.js", cluster.directory / "server.pem"
    server.write_text(SERVER)
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=web", "-keyout", pem, "-out", pem)
    call("requests", {"id": "web", "requestType": "SERVICE"})
    for protocol, command in ("HTTP2", f"node {server}"), ("HTTPS2", f"node {server} {pem}"):
        check = {"uri": "/", "protocol": protocol, "startupIntervalSeconds": 1, "startupTimeoutSeconds": 100}
        assert deploy("web", protocol, command=command, healthcheck=check) == "SUCCEEDED"

    step("a result file and the acceptance hook")
    members = {
        "command": "seq 500000 >'<b>.html'; touch \"it's up\"; sleep 600",
        "healthcheck": {"healthcheckResultFilePath": "it's up", "intervalSeconds": 1, "startupTimeoutSeconds": 100},
        "canaryDeploySettings": {"acceptanceMode": "CHECKS"},
    }
    before = healthy()
    assert deploy("web", "rejected", metadata={"verdict": "FAILED"}, **members) == "FAILED"
    assert healthy() == before == [task["taskId"]["id"] for task in questions[0]["otherActiveTasksForRequest"]]
    assert deploy("web", "accepted", metadata={"verdict": "SUCCEEDED"}, **members) == "SUCCEEDED"
    [task] = healthy()

    step("statistics, downloads and reconciliation")
    statistics = call(f"tasks/task/{task}/statistics")
    assert statistics["memRssBytes"] > 0 and statistics["memLimitBytes"] >= 128 << 20, statistics
    listing = call(f"sandbox/{task}/browse")
    path = f"{listing['fullPathToRoot']}/<b>.html"
    query = urllib.parse.urlencode({"agentHostname": listing["agentHostname"], "path": path})
    for verb, content_type in ("download", "application/octet-stream"), ("open", "text/plain"):
        response = send(f"tasks/{verb}?{query}")
        assert response.headers.get_content_type() == content_type, response.headers
        assert response.headers["X-Content-Type-Options"] == "nosniff"
        assert response.read().decode() == "".join(f"{number}\n" for number in range(1, 500001))
    assert status(f"tasks/download?{query}x") == 404
    assert status(f"tasks/download?{query}/../../../../../../../meta") == 400
    assert status(f"tasks/reconcile/{task}", {}) == 204
    assert status(f"tasks/reconcile/{task}", {}, user="bob") == 404
    for path in f"tasks/task/{task}/statistics", f"tasks/download?{query}":
        assert status(path, user="bob") == 404, path

    step("one task on each offer, a plain URI, and a reference")
    script = cluster.directory / "work.sh"
    script.write_text('[ "$NAME" = "paced-$INSTANCE_NO" ] && exec sleep 600')
    call("requests", {"id": "paced", "group": "eng", "instances": 3, "maxTasksPerOffer": 1})
    members = {"uris": [str(script)], "env": {"NAME": "${TASK_REQUEST_ID}-${TASK_INSTANCE_NO}"}}
    assert deploy("paced", "v1", command="sh", arguments=["sh", "work.sh"], **members) == "SUCCEEDED"

    step("a recurrence rule")
    schedule = {"scheduleType": "RFC5545", "schedule": "RRULE:FREQ=SECONDLY;INTERVAL=2"}
    call("requests", {"id": "job", "requestType": "SCHEDULED", **schedule})
    deploy("job", "v1", command="true")
    wait_for("two runs", lambda: len(call("history/request/job/tasks")) >= 2)
