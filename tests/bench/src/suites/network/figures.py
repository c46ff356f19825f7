"""Measures commands and uploads on shaped links. Writes each figure, with its baseline if it has one, to $NETWORK_RESULT."""

import json
import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import step
from hosts import Network
from public_site import CURL, ONLY_HTTPS, PASSWORD, URL, Site, shaped

ROUND_TRIP_MS = 80
SCALE = 0.1 if os.environ.get("NETWORK_QUICK") == "true" else 1
# Stores what curl sends.
SINK = """server {
    listen 443 ssl; server_name sink.test;
    ssl_certificate /etc/nginx/cluster.pem; ssl_certificate_key /etc/nginx/cluster.key;
    client_max_body_size 0; dav_methods PUT; root /var/lib/nginx/body;
}"""


def seconds(command):
    return float(laptop.run(f"TIMEFORMAT=%R; time {{ {command}; }} >/dev/null").split()[-1])


def upload(megabytes):
    """In Mbit/s, until a majority of the masters has the file. The job never starts."""
    laptop.run(f"head -c {int(megabytes * 1e6)} /dev/urandom >data")
    return 8 * megabytes / seconds("mesos batch submit --cpus 999 --upload data true")


def beside_curl(megabytes):
    return [upload(megabytes), 8 * megabytes / seconds(f"{CURL} -H 'Host: sink.test' -H Expect: -T data {URL}/data")]


def round_trips(traffic):
    """The time that the link's delay adds, without the program's start."""

    def median():
        return statistics.median(seconds("mesos list") for _ in range(7))

    site.allow(laptop, traffic)
    near = median()
    with shaped(laptop.router, 100, ROUND_TRIP_MS):
        return [(median() - near) * 1000 / ROUND_TRIP_MS]


def relay_upload():
    site.allow(laptop, ONLY_HTTPS)
    with shaped(laptop.router, 100):
        return beside_curl(200 * SCALE)


def lossy_upload():
    site.allow(laptop, "")
    with shaped(laptop.router, 20, ROUND_TRIP_MS, loss_percent=1):
        return beside_curl(30 * SCALE)


def write_beside_upload():
    leader = site.leader()
    curl = f"-sSfk -u 'admin:{PASSWORD}' -w '%{{time_total}} ' -o /dev/null -X PUT https://{leader.ip}:5050/weights"
    writes = " --next ".join(f"{curl} -d '{json.dumps([{'role': 'a', 'weight': n}])}'" for n in range(2, 22))

    def p99(is_done):
        times = []
        while not is_done():
            times += map(float, leader.run(f"curl {writes}").split()[1:])
        return statistics.quantiles(times, n=100, method="inclusive")[-1] * 1000

    site.allow(laptop, "")
    with shaped(leader, 20, ROUND_TRIP_MS), ThreadPoolExecutor() as pool:
        end = time.monotonic() + 20 * SCALE
        alone = p99(lambda: time.monotonic() > end)
        uploading = pool.submit(upload, 20 * SCALE)
        beside = p99(uploading.done)
        uploading.result()
        return [beside, alone]


MEASURES = {
    "command_round_trips": lambda: round_trips(""),
    "command_round_trips_relayed": lambda: round_trips(ONLY_HTTPS),
    "relay_upload": relay_upload,
    "lossy_upload": lossy_upload,
    "write_beside_upload": write_beside_upload,
}

with Network() as network:
    site = Site(network)
    site.start_nginx(SINK)
    laptop = site.add_laptop("ann", "10.0.0.50")
    laptop.run(site.login("ann"), input=PASSWORD)
    figures = {}
    for name, measure in MEASURES.items():
        if name.startswith(os.environ.get("NETWORK_ONLY", "")):
            figures[name] = measure()
            step(f"{name}: {figures[name]}")
    Path(os.environ["NETWORK_RESULT"]).write_text(json.dumps(figures))
