"""Real daemons serve the HTTP routes that the manual of the last release shows, unless an upgrade step names them.

A route passes unless its daemon refuses it as unknown. Statuses and bodies are left to each daemon's own tests.
"""

import http.client
import json
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from urllib.parse import urlsplit

import last_release
from cluster import PROGRAM, Cluster, step, wait_for
from last_release import CODE_BLOCK, code_spans

MASTER = "127.0.0.1:5050"
AGENT = "127.0.0.1:5061"
MARATHON = "127.0.0.1:8080"
CHRONOS = "127.0.0.1:4400"
BATCH = "127.0.0.1:7070"
SERVICES = "127.0.0.1:7080"
SINGULARITY = "127.0.0.1:7099"
AURORA = "127.0.0.1:8081"
MYRIAD = "127.0.0.1:8192"
DNS = "127.0.0.1:8123"
EVENTS = "127.0.0.1:8200"

# The routes work without the outside systems, so nothing listens on port 1.
DAEMONS = {
    MARATHON: "marathon",
    CHRONOS: "chronos",
    BATCH: "start batch",
    SINGULARITY: "start singularity",
    AURORA: "start aurora --port=8081",
    MYRIAD: "start myriad --port=8192 --resource_manager=http://127.0.0.1:1",
    DNS: "dns --port=8053",
    EVENTS: f"events api --port=8200 --backends=127.0.0.1:1 --payload_key={'k' * 32}",
}

# Where a page's paths start. Those of other pages are the master's or the agent's.
BASES = {
    "agent-api": [AGENT],
    "aurora": [AURORA],
    "batch": [f"{BATCH}/v1/jobs"],
    "chronos": [f"{CHRONOS}/scheduler", f"{CHRONOS}/v1/scheduler"],
    "events": [EVENTS],
    "marathon": [MARATHON],
    "myriad": [MYRIAD],
    "service-discovery": [DNS],
    "services": [f"{SERVICES}/v1"],
    "singularity": [f"{SINGULARITY}/singularity/api"],
    "writing-a-framework": [BATCH],
}

# Paths that do not start at their page's base, or that the page abbreviates.
FULL_PATHS = {
    ("batch", "/v1/jobs"): [f"{BATCH}/v1/jobs"],
    ("batch", "/v1/jobs/ID/input/PART"): [f"{BATCH}/v1/jobs/ID/input/0"],
    ("chronos", "/metrics"): [f"{CHRONOS}/metrics"],
    ("chronos", "/scheduler"): [f"{CHRONOS}/scheduler"],
    ("chronos", "/v1/scheduler"): [f"{CHRONOS}/v1/scheduler"],
    ("events", "/events/v1/NAME"): [f"{EVENTS}/events/v1/{call}" for call in ("allocate", "acknowledge", "dispose")],
    ("marathon", "/release"): [f"{MARATHON}/v2/volumes/INSTANCE/release"],
    ("services", "/v1"): [f"{SERVICES}/v1"],
    ("services", "/stacks/STACK/services/SERVICE/ACTION"): [
        f"{SERVICES}/v1/stacks/STACK/services/SERVICE/{action}"
        for action in ("scale", "restart", "replace", "backup", "restore", "cancel")
    ],
    ("task-identities", "/ID/metrics"): [f"{MASTER}/master/task-nodes/ID/metrics"],
    ("uploads", "/master/uploads/…"): [f"{MASTER}/master/uploads/{call}" for call in ("begin", "append", "commit")],
}

# For each page, the code spans that are left out: examples of names, routes of users' programs and of HAProxy, and what the
# page says does not exist. The relay and `https-ca` need a cluster with HTTPS; the tests of remote access cover them.
OTHER_PATHS = {
    "agent-api": "/frameworks/F/executors/E/runs/latest",
    "aurora": "/apibeta /vars",
    "fetcher": "/path",
    "formats": "/relay/v1",
    "http-api": "/master/NAME",
    "keyed-data": "/inspect/keys/TYPE /operate/keys",
    "keyed-streams": "/call/TYPE/KEY/stream",
    "json-calls": "/TYPE/MESSAGE",
    "marathon": "/eng",
    "remote-access": "/relay/v1",
    "running-a-cluster": "/master/https-ca",
    "service-discovery": "/haproxy /prod/web",
    "shop": "/charges",
    "singularity": "/logs /usage /priority /disasters /groups /users /auth /notifications /inactive /shuffle /metrics "
    "/configuration",
    "thermos": "/health /quitquitquit /abortabortabort",
    "users": "/R",
}
FILE = re.compile(r"/(bin|dev|etc|home|mnt|opt|proc|root|run|srv|sys|tmp|usr|var)(/|$)|/+$")

# A daemon may look an object up before it looks at the rest of the path. So each has one, which a placeholder stands for.
OBJECTS = {
    f"{MARATHON}/v2/apps": {"id": "1", "cmd": "true", "instances": 0},
    f"{CHRONOS}/scheduler/iso8601": {"name": "x", "command": "true", "schedule": "R1/2999-01-01T00:00:00Z/PT1H", "cpus": 64},
    f"{BATCH}/v1/jobs": {"command": "true", "array": "1", "cpus": 64},
    f"{SERVICES}/v1/stacks": {"source": "{name: x, services: {x: {command: date, instances: 0}}}"},
}
PLACEHOLDERS = {"ID": "1", "INDEX": "1", "INDEXES": "1", "VIEW": "tree", "ACTION": "resume", "PACKAGE": "redis"}

# How the routers refuse a route that they lack. The status alone could also mean a missing object.
UNKNOWN = ["no endpoint", "no such endpoint", "no such call", "URI not found", "unknown or not supported"]
WRONG_METHOD = 405
# These show that the texts above are still those of the routers.
UNKNOWN_ROUTES = [
    f"GET {MASTER}/no-such-route",
    f"GET {AGENT}/no-such-route",
    f"GET {MARATHON}/v2/no-such-route",
    f"GET {CHRONOS}/scheduler/no-such-route",
    f"GET {BATCH}/v1/jobs/1/no-such-route",
    f"POST {SERVICES}/v1/stacks/x/services/x/no-such-route",
    f"GET {SINGULARITY}/singularity/api/tasks/no-such-route",
    f"GET {DNS}/v1/no-such-route",
    f"POST {EVENTS}/events/v1/no-such-route",
]

SPAN = re.compile(r"(?P<method>GET|POST|PUT|PATCH|DELETE)? ?(?P<path>/[^\s?]*)?(\?\S*)?")


@dataclass(frozen=True)
class Route:
    page: str
    method: str | None
    """None if the manual does not say."""
    path: str
    """As the page writes it, without a query."""
    places: tuple[str, ...]
    """Addresses with whole paths, one of which must serve it."""

    def name(self):
        return f"{self.method} {self.path}" if self.method else self.path


def methods_and_paths(line: str) -> Iterator[tuple[str | None, str]]:
    """In a table's first cell, as in `GET`, `PUT` `/a`, `/b`, methods hold for the paths that follow them."""
    methods: list[str | None] = []
    has_path = False
    for span in code_spans(line):
        match = SPAN.fullmatch(span)
        if not match:
            continue
        if match["method"]:
            methods = [*([] if has_path else methods), match["method"]]
            has_path = False
        if match["path"]:
            has_path = True
            for method in methods or [None]:
                yield method, match["path"]


def routes_in_text(page: str, text: str) -> Iterator[Route]:
    for line in CODE_BLOCK.sub("", text).splitlines():
        # Elsewhere, a method holds only for the path in its own span.
        first_cell, rest = re.fullmatch(r"(\|[^|]*)?(.*)", line).groups(default="")
        for part in [first_cell, *re.findall(r"`[^`]+`", rest)]:
            for method, path in methods_and_paths(part):
                if FILE.match(path) or path in OTHER_PATHS.get(page, "").split():
                    continue
                if (page, path) in FULL_PATHS:
                    yield from (Route(page, method, path, (place,)) for place in FULL_PATHS[page, path])
                elif page in BASES:
                    yield from (Route(page, method, path, (base + path,)) for base in BASES[page])
                else:
                    yield Route(page, method, path, (MASTER + path, AGENT + path))


def routes_in_examples(page: str, text: str) -> Iterator[Route]:
    """The requests of curl to the default port of a daemon."""
    daemons = {address.partition(":")[2]: address for address in [MASTER, SERVICES, *DAEMONS]} | {"5051": AGENT}
    for _, block in CODE_BLOCK.findall(text):
        script = block.replace("\\\n", " ")
        for variable, value in re.findall(r"^(\w+)=(http\S+)$", script, re.MULTILINE):
            script = script.replace(f"${variable}", value)
        for line in re.findall(r"\bcurl .*", script):
            url = re.search(r":(\d{4})(/[^\s'\"?]*)", line)
            if url and url[1] in daemons:
                explicit = re.search(r"-X (\w+)", line)
                implied = "POST" if re.search(r" (-d|--json) ", line) else "GET"
                yield Route(page, explicit[1] if explicit else implied, url[2], (daemons[url[1]] + url[2],))


def request(method, place, body=None):
    """Returns the status, and the body unless the response is an endless stream."""
    url = urlsplit(f"http://{place}")
    connection = http.client.HTTPConnection(url.netloc, timeout=60)
    try:
        content = None if method in ("GET", "DELETE") else json.dumps(body or {})
        connection.request(method, f"{url.path}?{url.query}".rstrip("?"), content, {"Content-Type": "application/json"})
        response = connection.getresponse()
        is_stream = response.getheader("Content-Type", "").startswith("text/event-stream")
        return response.status, "" if is_stream else response.read().decode(errors="replace")
    finally:
        connection.close()


def request_when_ready(method, place, body=None):
    def attempt():
        response = request(method, place, body)
        return response[0] != 503 and response

    return wait_for(f"{method} {place}", attempt)


def is_in_help(place):
    """Whether /help lists this path, or one below it."""
    address, _, path = place.rstrip("/*").partition("/")
    listed = json.loads(request("GET", f"{address}/help?format=json")[1])
    return any(f"{route['path']}/".startswith(f"/{path}/") for route in listed)


def is_served(method, place):
    if method is None and is_in_help(place):
        return True
    place = re.sub(r"\b[A-Z]+\b", lambda word: PLACEHOLDERS.get(word[0], "x"), place)
    status, body = request(method or "GET", place)
    if status == WRONG_METHOD:
        return method is None
    if status >= 400 and any(text in body for text in UNKNOWN):
        return method is None and is_served("POST", place)
    return True


def start_daemons(cluster):
    for address, command in DAEMONS.items():
        cluster.spawn(address, PROGRAM, *command.split(), env={"MESOS_MASTER": MASTER})
    for address in [AGENT, *DAEMONS]:
        request_when_ready("GET", f"{address}/help")
    # Actors add their routes as they start.
    for place in [
        f"{SINGULARITY}/singularity/api/agents",
        f"{AURORA}/api",
        f"{MYRIAD}/api/config",
        f"{DNS}/v1",
        f"{EVENTS}/events/v1",
    ]:
        wait_for(place, lambda place=place: is_in_help(place))
    for place in [f"{SINGULARITY}/singularity/api/agents", f"{MYRIAD}/api/config"]:
        request_when_ready("GET", place)
    for place, body in OBJECTS.items():
        wait_for(place, lambda place=place, body=body: request("POST", place, body)[0] < 300)


def check():
    routes = []
    for path, text in last_release.pages().items():
        page = path.removeprefix("docs/").removesuffix(".md")
        # The other pages describe flags, or the nodes of users' own programs.
        if "/" not in page and page != "configuration":
            routes += [*routes_in_text(page, text), *routes_in_examples(page, text)]
    assert {route.page for route in routes} >= BASES.keys(), "a page has no routes; correct BASES"

    with Cluster(agents=1) as cluster:
        start_daemons(cluster)
        for line in UNKNOWN_ROUTES:
            assert not is_served(*line.split()), f"{line} counts as served; correct UNKNOWN"
        step(f"request {len(routes)} routes of the manual of {last_release.VERSION}")
        unlisted = []
        # The objects must exist until the end.
        for route in sorted(routes, key=lambda route: (route.method == "DELETE", -len(route.path))):
            if not any(is_served(route.method, place) for place in route.places) and not last_release.is_listed(
                route.name()
            ):
                unlisted.append(f"docs/{route.page}.md: `{route.name()}` at {route.places[0]}")
        if unlisted:
            sys.exit("\n".join([last_release.advice("routes"), *unlisted]))


if __name__ == "__main__":
    if last_release.has_commit():
        check()
    else:
        last_release.report_skip("manual::routes")
