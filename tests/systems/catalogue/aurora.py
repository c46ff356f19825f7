"""The Aurora scheduler on real processes, in both Thrift protocols. tests/systems/aurora runs it.

Apache Thrift's own library encodes the calls, and a struct is a dict from field numbers to values. If GOREALIS_CHECK names
the program built from tests/clients/gorealis, that runs its scenario too.
"""

import json
import os
import signal
import subprocess
import urllib.request

from cluster import MASTER, PROGRAM, Cluster, get_json, step, wait_for
from thrift.protocol.TBinaryProtocol import TBinaryProtocol
from thrift.protocol.TJSONProtocol import TJSONProtocol
from thrift.Thrift import TMessageType, TType
from thrift.transport.TTransport import TMemoryBuffer

URL = "http://127.0.0.1:8081"
PROTOCOLS = {"binary": TBinaryProtocol, "json": TJSONProtocol}
RUNNING, FINISHED, LOST, PARTITIONED = 2, 3, 7, 18
ROLLED_FORWARD, ROLLED_BACK = 4, 5


class I64(int):
    """A plain int is an i32."""


SCALARS = {TType.BOOL: "Bool", TType.I32: "I32", TType.I64: "I64", TType.DOUBLE: "Double", TType.STRING: "String"}
TYPES = {bool: TType.BOOL, int: TType.I32, I64: TType.I64, float: TType.DOUBLE, str: TType.STRING}
TYPES |= {dict: TType.STRUCT, list: TType.SET}


def write(output, value):
    if isinstance(value, dict):
        output.writeStructBegin("")
        for number, field in value.items():
            output.writeFieldBegin("", TYPES[type(field)], number)
            write(output, field)
            output.writeFieldEnd()
        output.writeFieldStop()
        output.writeStructEnd()
    elif isinstance(value, list):
        output.writeSetBegin(TYPES[type(value[0])], len(value))
        for element in value:
            write(output, element)
        output.writeSetEnd()
    else:
        getattr(output, f"write{SCALARS[TYPES[type(value)]]}")(value)


def read(source, kind):
    if kind == TType.STRUCT:
        value = {}
        source.readStructBegin()
        while (field := source.readFieldBegin())[1] != TType.STOP:
            value[field[2]] = read(source, field[1])
            source.readFieldEnd()
        source.readStructEnd()
    elif kind == TType.MAP:
        key_kind, value_kind, size = source.readMapBegin()
        value = {read(source, key_kind): read(source, value_kind) for _ in range(size)}
        source.readMapEnd()
    elif kind in (TType.LIST, TType.SET):
        element_kind, size = source.readListBegin()
        value = [read(source, element_kind) for _ in range(size)]
        source.readListEnd()
    else:
        value = getattr(source, f"read{SCALARS[kind]}")()
    return value


class Client:
    """Its jobs have the protocol's name as their environment."""

    def __init__(self, protocol):
        self.protocol = protocol

    def call(self, name, arguments):
        """Returns the result of a call that must succeed."""
        body = TMemoryBuffer()
        output = PROTOCOLS[self.protocol](body)
        output.writeMessageBegin(name, TMessageType.CALL, 1)
        write(output, arguments)
        output.writeMessageEnd()
        headers = {"Content-Type": f"application/vnd.apache.thrift.{self.protocol}"}
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(urllib.request.Request(f"{URL}/api", body.getvalue(), headers), timeout=60) as response:
            source = PROTOCOLS[self.protocol](TMemoryBuffer(response.read()))
        assert tuple(source.readMessageBegin()) == (name, TMessageType.REPLY, 1)
        reply = read(source, TType.STRUCT)[0]
        assert reply[1] == 1, reply
        return next(iter(reply.get(3, {}).values()), None)

    def key(self, name):
        return {1: "root", 2: self.protocol, 3: name}

    def task(self, name, command):
        data = json.dumps({"task": {"processes": [{"name": "main", "cmdline": command}]}})
        resources = [{1: 0.25}, {2: I64(128)}, {3: I64(64)}, {4: "http"}]
        return {28: self.key(name), 32: resources, 25: {1: "AuroraExecutor", 2: data}}

    def wait_for_tasks(self, name, status, count):
        def tasks():
            found = self.call("getTasksStatus", {1: {11: [self.key(name)], 5: [status]}})[1]
            return len(found) == count and found

        return wait_for(f"{count} tasks of {name} with status {status}", tasks)

    def update(self, command, watch_ms, expected):
        settings = {1: 2, 5: watch_ms, 6: True}
        key = self.call("startJobUpdate", {1: {1: {**self.task("web", command), 7: True}, 2: 2, 3: settings}})[1]
        query = {8: key, 5: [ROLLED_FORWARD, ROLLED_BACK]}
        (summary,) = wait_for("the update's end", lambda: self.call("getJobUpdateSummaries", {1: query})[1])
        assert summary[4][1] == expected, summary

    def check_served(self):
        for task in self.wait_for_tasks("web", RUNNING, 2):
            port, instance = task[1][5]["http"], task[1][6]
            assert wait_for("the service", lambda port=port: get_json(f"http://127.0.0.1:{port}/id")) == [instance]


def check_partition(cluster, client):
    policies = {"later": {1: True, 2: I64(5)}, "never": {1: False}, "killed": {1: False}}
    on_first_agent = [{1: "rack", 2: {1: {1: False, 2: ["r0"]}}}]
    for name, policy in policies.items():
        task = {**client.task(name, "sleep 1000"), 7: True, 20: on_first_agent, 34: policy}
        client.call("createJob", {1: {6: task, 8: 1, 9: client.key(name)}})
        client.wait_for_tasks(name, RUNNING, 1)
    cluster.agents[0].signal(signal.SIGSTOP)
    (lost,) = client.wait_for_tasks("later", LOST, 1)
    began, ended = lost[4][-2:]
    assert began[2] == PARTITIONED and ended[1] - began[1] >= 5000, lost
    client.call("killTasks", {4: client.key("killed")})
    client.wait_for_tasks("killed", LOST, 1)
    (kept,) = client.wait_for_tasks("never", PARTITIONED, 1)
    cluster.agents[0].signal(signal.SIGCONT)
    assert client.wait_for_tasks("never", RUNNING, 1)[0][1] == kept[1]
    for name in "later", "never":
        client.call("killTasks", {4: client.key(name)})


def start_scheduler(cluster):
    scheduler = cluster.spawn("aurora", PROGRAM, "start", "aurora", f"--master={MASTER}", "--lease_ttl=30secs")
    wait_for("the scheduler", lambda: get_json(f"{URL}/v1/ui/jobs"))
    return scheduler


def run_scenario(client):
    step(f"{client.protocol}: create a service")
    serve = "echo [{{mesos.instance}}] > id; exec python3 -m http.server --bind 127.0.0.1 {{thermos.ports[http]}}"
    client.update(serve, 1000, ROLLED_FORWARD)
    client.check_served()

    step(f"{client.protocol}: update it with a failure that rolls back")
    client.update("exit 3", 20_000, ROLLED_BACK)
    client.check_served()

    step(f"{client.protocol}: run a cron job")
    client.call("scheduleCronJob", {1: {9: client.key("report"), 4: "0 0 29 2 *", 6: client.task("report", "true"), 8: 1}})
    client.call("startCronJob", {4: client.key("report")})
    client.wait_for_tasks("report", FINISHED, 1)


def kill_everything(client):
    client.call("descheduleCronJob", {4: client.key("report")})
    client.call("killTasks", {4: client.key("web")})


with Cluster(agents=3, own_addresses=True, services=False) as cluster:
    scheduler = start_scheduler(cluster)
    clients = [Client(protocol) for protocol in PROTOCOLS]
    for client in clients:
        run_scenario(client)

    step("restart the scheduler, and kill everything")
    scheduler.terminate()
    scheduler.wait()
    start_scheduler(cluster)
    for client in clients:
        client.check_served()
        kill_everything(client)

    step("partition policies")
    check_partition(cluster, clients[0])
    wait_for("the jobs to end", lambda: not clients[0].call("getJobs", {})[1])

    if program := os.environ.get("GOREALIS_CHECK"):
        for protocol in PROTOCOLS:
            step(f"gorealis, {protocol}")
            subprocess.run([program, URL, protocol], env=cluster.env, check=True)
    wait_for("the master to have no tasks", lambda: not cluster.state()["frameworks"][0]["tasks"])
