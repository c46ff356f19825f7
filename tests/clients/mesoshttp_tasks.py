"""Runs three tasks with the mesoshttp package. Usage: mesoshttp_tasks.py MASTER OUTPUT_FILE"""

import getpass
import sys

from mesoshttp.client import MesosClient

master, output = sys.argv[1:]
client = MesosClient([f"http://{master}"], frameworkUser=getpass.getuser(), max_reconnect=1)
commands = {"finishes": f"echo ran >{output}", "fails": "exit 3", "killed": "sleep 600"}
ended = set()


def on_offers(offers):
    for offer in offers:
        if not commands:
            # The client sees an event only once the next one begins, so keep offers coming.
            offer.decline({"filters": {"refuse_seconds": 0}})
            continue
        task = {
            "agent_id": offer.get_offer()["agent_id"],
            "resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}}],
        }
        tasks = [{**task, "name": id, "task_id": {"value": id}, "command": {"value": line}} for id, line in commands.items()]
        offer.accept(tasks, {"filters": {"refuse_seconds": 0}})
        commands.clear()


def on_update(update):
    status = update["status"]
    task, state = status["task_id"]["value"], status["state"]
    print(task, state, flush=True)
    if (task, state) == ("killed", "TASK_RUNNING"):
        client.get_driver().kill(status["agent_id"]["value"], task)
    if state not in ("TASK_STARTING", "TASK_RUNNING"):
        ended.add(task)
    if len(ended) == 3:
        client.tearDown()


client.on(MesosClient.OFFERS, on_offers)
client.on(MesosClient.UPDATE, on_update)
sys.exit(0 if client.register() else 1)
