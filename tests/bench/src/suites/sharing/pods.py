"""Times a pod from its binding, and `mesos run` from its start, until the container's command connects to this script."""

import http.client
import json
import os
import socket
import ssl
import time

from cluster import MASTER, PROGRAM, TIMEOUT
from kubernetes_cluster import IMAGE, KubernetesCluster

# The host's address in the network mesos-bridge.
GATEWAY = "172.31.252.1"
PORT = 9000
COMMAND = ["nc", GATEWAY, str(PORT)]
# In seconds. The previous container must be gone before the next one starts.
PAUSE = 1.5


def post(api, path, body):
    api.request("POST", f"/api/v1/namespaces/default/{path}", json.dumps(body), {"Content-Type": "application/json"})
    response = api.getresponse()
    text = response.read()
    assert response.status == 201, text


def milliseconds_since(start, listener):
    listener.accept()[0].close()
    return (time.monotonic() - start) * 1000


def time_pod(api, name, node, listener):
    # No scheduler has this name, so the script binds the pod itself.
    spec = {"schedulerName": "none", "restartPolicy": "Never"}
    spec["containers"] = [{"name": "main", "image": IMAGE, "command": COMMAND}]
    post(api, "pods", {"metadata": {"name": name}, "spec": spec})
    time.sleep(PAUSE)
    start = time.monotonic()
    post(api, f"pods/{name}/binding", {"metadata": {"name": name}, "target": {"name": node}})
    return milliseconds_since(start, listener)


def time_run(cluster, listener):
    time.sleep(PAUSE)
    flags = [f"--master={MASTER}", f"--image={IMAGE}", "--network=mesos-bridge", "--cpus=0.1", "--mem=32", "--no-shell"]
    start = time.monotonic()
    process = cluster.spawn("run", PROGRAM, "run", *flags, "--", *COMMAND)
    elapsed = milliseconds_since(start, listener)
    process.wait()
    return elapsed


with KubernetesCluster(agents=1) as cluster, socket.create_server(("", PORT)) as listener:
    listener.settimeout(TIMEOUT)
    cluster.install_kubernetes(etcd_members=1, replicas=1, services="false")
    node = cluster.read("nodes")["items"][0]["metadata"]["name"]
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(cluster.directory / "ca.crt")
    tls.load_cert_chain(cluster.directory / "admin.pem")
    api = http.client.HTTPSConnection(cluster.endpoints("kubernetes.api")[0], context=tls)
    pods = []
    runs = []
    for number in range(int(os.environ["POD_START_ROUNDS"]) + 1):
        pods.append(time_pod(api, f"pod-{number}", node, listener))
        runs.append(time_run(cluster, listener))
    # The first round unpacks the image and creates the network.
    print("milliseconds:", json.dumps([pods[1:], runs[1:]]))
