"""Makes every call of the marathon package, and has it parse the replies. Usage: marathon_calls.py URL"""

import collections.abc
import inspect
import queue
import sys
import threading
import time

from marathon import MarathonApp, MarathonClient
from marathon.exceptions import MarathonHttpError
from marathon.models import MarathonGroup, MarathonHealthCheck

# The package uses this name, which Python 3.10 has removed.
collections.Iterable = collections.abc.Iterable

called = set()
events = queue.Queue()


class RecordingClient(MarathonClient):
    def __getattribute__(self, name):
        called.add(name)
        return super().__getattribute__(name)


def wait_for(condition):
    deadline = time.monotonic() + 90
    while not (result := condition()):
        assert time.monotonic() < deadline, inspect.getsource(condition)
        time.sleep(0.1)
    return result


def settle():
    wait_for(lambda: not client.list_deployments())


def read_events():
    try:
        for event in client.event_stream():
            events.put(event)
    except Exception as error:
        events.put(error)


def app(**members):
    return MarathonApp(**{"cmd": "sleep 600", "cpus": 0.01, "mem": 32, "instances": 1, **members})


def running_tasks(count):
    return wait_for(
        lambda: (tasks := client.list_tasks("/web")) and len(tasks) == count and all(t.started_at for t in tasks) and tasks
    )


client = RecordingClient(sys.argv[1], timeout=90)
threading.Thread(target=read_events, daemon=True).start()
assert events.get(timeout=90).event_type == "event_stream_attached"
assert client.ping() == b'"pong"'
assert client.get_info().leader == client.get_leader()["leader"]
assert client.get_metrics()["version"]

check = MarathonHealthCheck(protocol="COMMAND", command="true", interval_seconds=1, delay_seconds=0)
assert client.create_app("/web", app(health_checks=[check])).id == "/web"
settle()
embedded = dict.fromkeys(
    [
        f"embed_{name}"
        for name in ("tasks", "counts", "deployments", "readiness", "last_task_failure", "failures", "task_stats")
    ],
    True,
)
assert [one.id for one in client.list_apps(**embedded)] == ["/web"]
assert client.get_app("/web", **embedded).tasks_healthy == 1
assert [endpoint.app_id for endpoint in client.list_endpoints()] == ["/web"]
(first,) = client.list_versions("/web")
client.update_app("/web", MarathonApp(env={"A": "b"}))
settle()
assert client.get_version("/web", first).env == {}
client.rollback_app("/web", first)
settle()
client.restart_app("/web")
settle()
client.scale_app("/web", instances=4)
settle()
assert client.kill_task("/web", running_tasks(4)[0].id, scale=True)
settle()
assert client.kill_given_tasks([running_tasks(3)[0].id], scale=True)
settle()
assert len(client.kill_tasks("/web")) == 2

stuck = client.update_apps([app(id="/huge", cpus=1000)])
assert [deployment.affected_apps for deployment in client.list_deployments()] == [["/huge"]]
wait_for(lambda: "/huge" in [item.app.id for item in client.list_queue(embed_last_unused_offers=True)])
client.reset_delay("/huge")
client.delete_deployment(stuck["deploymentId"])
client.delete_app("/web", force=True)
settle()

client.create_group(MarathonGroup(id="/shop", groups=[MarathonGroup(id="/shop/eu", apps=[app(id="/shop/eu/api")])]))
settle()
group = client.get_group("/shop")
assert group.groups[0].apps[0].id == "/shop/eu/api"
assert [one.id for one in client.list_groups()] == ["/shop"]
client.scale_group("/shop", 2)
settle()
client.update_group("/shop/eu", MarathonGroup(apps=[app(id="/shop/eu/api", instances=0)]))
settle()
client.rollback_group("/shop", group.version)
settle()
assert client.get_app("/shop/eu/api").instances == 1
client.delete_group("/shop")
settle()

# Marathon 1.5 has removed event callbacks.
url = "http://127.0.0.1:9"
for call in (
    client.list_event_subscriptions,
    lambda: client.create_event_subscription(url),
    lambda: client.delete_event_subscription(url),
):
    try:
        call()
    except MarathonHttpError as refusal:
        assert refusal.status_code in (404, 405), refusal
        continue
    raise AssertionError("event subscriptions are served")

for event in list(events.queue):
    if isinstance(event, Exception):
        raise event
assert client.delete_leader()["message"]
assert not {name for name in vars(MarathonClient) if not name.startswith("_")} - called
