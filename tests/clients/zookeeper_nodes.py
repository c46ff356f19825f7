"""Reads or creates ZooKeeper nodes with kazoo, without credentials. Usage: SERVER PATH [CONTENTS]

Without CONTENTS, prints what a client of Apache Mesos sees: every child of PATH except log_replicas, in order.
"""

import json
import sys

from kazoo.client import KazooClient

client = KazooClient(sys.argv[1])
client.start(60)
path = sys.argv[2]
if len(sys.argv) > 3:
    client.create(path, sys.argv[3].encode(), makepath=True)
else:
    names = sorted(name for name in client.get_children(path) if name != "log_replicas")
    print(json.dumps([{"name": name, "info": json.loads(client.get(f"{path}/{name}")[0])} for name in names]))
client.stop()
