"""Two load balancers from `mesos cluster join` serve a member's stack over HTTPS, with certificates from Pebble.

Clients verify each certificate and count their failed requests, while certificates are renewed and a file is replaced.
The network has no route to the outside.
"""

import http.client
import json
import re
import socket
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster import ROOT, run, step, wait_for
from hosts import Network, join_token
from pebble import Authority, self_signed
from site_cluster import AGENT_FLAGS, MASTER_FLAGS, configure

PASSWORD = "correct horse"
DOMAINS = ["shop.test", "www.shop.test"]
# In seconds. A renewal is due after two thirds.
SHORT_LIFETIME = 120
STACK = {
    "name": "shop",
    "services": {
        "web": {
            "upload": ["https_web.py"],
            "command": "exec python3 https_web.py",
            "instances": 2,
            "ports": [{"name": "http", "service_port": 9000}],
            "labels": {
                "HAPROXY_GROUP": "external",
                "HAPROXY_0_VHOST": ",".join([*DOMAINS, "own.test"]),
                "HAPROXY_0_REDIRECT_TO_HTTPS": "true",
                "HAPROXY_0_TIMEOUT_SERVER": "120",
            },
        }
    },
}


def with_key(path):
    return path.read_text() + path.with_suffix(".pem.key").read_text()


class RateLimited(BaseHTTPRequestHandler):
    """An authority that tells every client to come back in a day. Pebble has no rate limits."""

    directory = f"https://{Network.SWITCH}:16000/dir"
    refusals = 0

    def reply(self, status, body=b""):
        self.send_response(status)
        for name, value in {"Replay-Nonce": "nonce", "Retry-After": 24 * 3600, "Content-Length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def do_HEAD(self):
        self.reply(200)

    def do_GET(self):
        self.reply(200, json.dumps(dict.fromkeys(["newNonce", "newAccount", "newOrder"], self.directory)).encode())

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        RateLimited.refusals += 1
        self.reply(429, json.dumps({"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many"}).encode())

    def log_message(self, *_):
        pass


def get(balancer, domain, path="/"):
    """Returns the serial number of the certificate. Raises an error unless that and the response are good."""
    connection = http.client.HTTPConnection(domain)
    with authority.trusted.wrap_socket(
        socket.create_connection((balancer.ip, 443), timeout=90), server_hostname=domain
    ) as stream:
        serial = stream.getpeercert()["serialNumber"]
        connection.sock = stream
        connection.request("GET", path)
        response = connection.getresponse()
        if (response.status, response.read()) != (200, b"hello"):
            raise ConnectionError(f"status {response.status}")
    return serial


def await_shared_certificates(other_than=()):
    """Waits until both balancers serve the same new certificate for each domain. Returns their serial numbers."""

    def shared():
        first, second = ({get(balancer, domain) for domain in DOMAINS} for balancer in balancers)
        return first == second and first.isdisjoint(other_than) and first

    return wait_for("the certificates", shared, interval=1)


class Clients:
    """Sends requests without a pause, each on a new connection, and fails at the end if one has failed."""

    def __init__(self, targets):
        self.threads = [threading.Thread(target=self.send, args=target, daemon=True) for target in targets]
        self.is_done = False
        self.successes = []
        self.failures = []

    def send(self, balancer, domain):
        while not self.is_done:
            try:
                self.successes.append(get(balancer, domain))
            except (OSError, http.client.HTTPException) as error:
                self.failures.append(f"{domain} at {balancer.name}: {error!r}")
            time.sleep(0.02)

    def __enter__(self):
        for thread in self.threads:
            thread.start()

    def __exit__(self, kind, error, trace):
        self.is_done = True
        for thread in self.threads:
            thread.join()
        certificates = len(set(self.successes))
        step(f"  {len(self.successes)} requests met {certificates} certificates, and {len(self.failures)} failed")
        assert self.successes and not self.failures, self.failures[:10]


def certificate_problems():
    rows = json.loads(master.run("mesos status --json 2>/dev/null"))["attention"]
    return [row["message"] for row in rows if row["state"] == "certificate expiring"]


def set_up():
    step("set the cluster up")
    configure(master, "/etc/mesos-master", MASTER_FLAGS)
    printed = master.run("mesos cluster init --ip 10.0.0.1 --password-file -", input=PASSWORD)
    master.run(f"MESOS_LEASE_TTL=2mins mesos cluster join {join_token(printed, 'services')}")
    configure(agent, "/etc/mesos-slave", AGENT_FLAGS)
    agent.refuses(f"mesos cluster join {join_token(printed, 'agent')} --group a", "is for a load balancer")
    agent.run(f"MESOS_LB_GROUP=a mesos cluster join {join_token(printed, 'agent')}")
    master.run("mesos user add ann --role eng --run-as nobody --password-file -", input=PASSWORD)
    login = re.sub(r" --user \w+", "", re.search("mesos login .*", printed).group())
    laptop.run(f"{login} --user ann --password-file -", input=PASSWORD)
    wait_for("the scheduler", lambda: laptop.run("mesos service list"))
    laptop.run(f"cp '{ROOT / 'tests/systems/catalogue/https_web.py'}' .; cat >stack.yaml", input=json.dumps(STACK))
    laptop.run("mesos service up stack.yaml --wait")
    return join_token(printed, "lb")


def join(balancer, authority, domains):
    balancer.run(f"mesos cluster join {token} --acme-directory {authority.directory} --acme-domains {','.join(domains)}")


def get_first_certificates(pebble):
    step("a balancer needs its grant, and complete settings")
    first = balancers[0]
    first.refuses(f"mesos cluster join {token}", "mesos user add lb --balancer --no-password")
    master.run("mesos user add lb --balancer --no-password")
    first.refuses(f"mesos cluster join {token} --acme-domains shop.test", "--acme-directory")
    first.refuses(f"mesos cluster join {token} --acme-directory {pebble.directory} --acme-domains '*.test'", "wildcard")
    first.run("test ! -e /etc/mesos-lb")

    step("two balancers get one certificate for each domain, although another domain fails")
    (first.disk / "own.pem").write_text(with_key(own_certificates[0]))
    configure(first, "/etc/mesos-lb", {"ssl-certs": str(first.disk / "own.pem")})
    for balancer in balancers:
        configure(balancer, "/etc/mesos-lb", {"acme-ca-file": str(authority.certificate)})
        join(balancer, pebble, ["unknown.test", *DOMAINS])
    serials = await_shared_certificates()
    assert pebble.issued() == len(DOMAINS)
    [problem] = wait_for("the problem", certificate_problems)
    assert problem.startswith("unknown.test on the load balancer") and "connection refused" in problem, problem
    metrics = master.run(f"curl -sSf --cacert /etc/mesos/https-ca.pem -u 'admin:{PASSWORD}' https://10.0.0.1:5050/metrics")
    assert "\nbalancers_certificate_problems 1" in metrics and "\nbalancers_certificate_seconds_left " in metrics, metrics
    assert "balancers:" not in laptop.run("mesos secret list")
    return serials


def renew_and_replace(serials):
    first = balancers[0]
    targets = [(first, DOMAINS[0]), (balancers[1], DOMAINS[1]), (first, "own.test")]
    with Clients(targets), ThreadPoolExecutor() as pool:
        slow = pool.submit(get, first, DOMAINS[0], "/slow")
        step("a broken file holds up neither requests nor new backends")
        own_serial = get(first, "own.test")
        (first.disk / "own.pem").write_text(own_certificates[1].read_text())
        wait_for("the refusal", lambda: any("HAProxy refuses the file" in problem for problem in certificate_problems()))
        laptop.run("mesos scale shop.web 3")
        wait_for("the new backend", lambda: first.run("grep -c ' check ' /var/lib/mesos/lb/haproxy.cfg") == "3\n")
        assert get(first, "own.test") == own_serial

        step("a good file is loaded")
        (first.disk / "own.pem").write_text(with_key(own_certificates[1]))
        wait_for("the new file", lambda: get(first, "own.test") != own_serial)

        step("a response outlasts the reloads, and 35 s of silence")
        slow.result()
        step("the certificates are renewed")
        serials = await_shared_certificates(other_than=serials)
    # With a backoff of 30 s, 2 min and 8 min.
    failed_orders = sum(len(re.findall("ordering a certificate.*unknown", one.log("mesos-lb"))) for one in balancers)
    assert 2 <= failed_orders <= 3, failed_orders
    return serials


def change_the_authority(serials):
    step("change the authority and drop a domain; the balancer that orders dies")
    pebble = authority.start_pebble(15000, lifetime=90 * 24 * 3600)
    authority.host.run(f"kill -STOP {pebble.pid}")
    dying, surviving = balancers
    surviving.run("systemctl stop mesos-lb")
    logged = len(dying.log("mesos-lb"))
    join(dying, pebble, DOMAINS)
    wait_for("the order", lambda: "ordering a certificate" in dying.log("mesos-lb")[logged:])
    dying.run("kill -KILL $(cat /run/mesos-lb.pid)")
    authority.host.run(f"kill -CONT {pebble.pid}")
    # The HAProxy that it has left behind does not know the new account.
    authority.point(DOMAINS[0], surviving)
    join(surviving, pebble, DOMAINS)
    wait_for("the other balancer's orders", lambda: pebble.issued() == len(DOMAINS))
    dying.run("systemctl start mesos-lb")
    serials = await_shared_certificates(other_than=serials)
    assert pebble.issued() == len(DOMAINS)
    wait_for("the end of the problem", lambda: not certificate_problems())
    return serials


def lose_the_secrets(serials):
    step("the masters lose the account and the certificates, as in a restore of an early backup")
    with Clients(list(zip(balancers, DOMAINS, strict=True))):
        for secret in json.loads(master.run("mesos secret list --json"))["balancer_secrets"]:
            # A balancer may have removed one that has expired.
            master.run(f"mesos secret remove {secret['name']} || ! mesos secret list | grep -F {secret['name']}")
        return await_shared_certificates(other_than=serials)


def obey_a_rate_limit(serials):
    step("an authority asks for a delay, which the operator can skip")
    server = ThreadingHTTPServer((Network.SWITCH, 16000), RateLimited)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.certificate, f"{authority.certificate}.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    join(balancers[0], RateLimited, [*DOMAINS, "new.test"])
    problem = wait_for("the problem", lambda: [problem for problem in certificate_problems() if "too many" in problem])[0]
    next_attempt = datetime.fromisoformat(re.search(r"the next attempt is at (\S+)", problem).group(1))
    assert next_attempt > datetime.now(UTC) + timedelta(hours=23), problem

    wait_for("one order for each domain", lambda: RateLimited.refusals == len(DOMAINS) + 1)
    key = re.search(r"v1/attempts/new\.test@\w+", master.run("mesos framework state list mesos.balancers v1/attempts/"))
    wait_for("the end of the lease", lambda: master.run(f"mesos framework state delete mesos.balancers {key.group()}"))
    wait_for("another order", lambda: RateLimited.refusals == len(DOMAINS) + 2)
    # The certificates of the previous authority are still served.
    assert await_shared_certificates() == serials
    return serials


def reboot_without_masters(serials):
    step("a balancer's host reboots while the master and the scheduler are down")
    # Otherwise the next scheduler would wait for its long lease.
    master.run("systemctl stop mesos-framework@services")
    master.power_off()
    balancer = balancers[1]
    balancer.power_off()
    balancer.boot()
    balancer.run("rm /etc/mesos-lb/join_token; systemctl start mesos-lb")
    assert await_shared_certificates() == serials

    step("it follows the scheduler again")
    logged = len(balancer.log("mesos-lb"))
    master.boot()
    master.run("systemctl start mesos-master; systemctl start mesos-framework@services")
    wait_for("the scheduler", lambda: laptop.run("mesos scale shop.web 2"), interval=2)
    wait_for("a reload", lambda: "reloaded HAProxy" in balancer.log("mesos-lb")[logged:])
    assert await_shared_certificates() == serials


with Network() as network:
    run("ip", "link", "set", "lo", "up")
    master = network.add("m1", "10.0.0.1")
    laptop = network.add("laptop", "10.0.0.2")
    agent = network.add("a1", "10.0.0.11")
    balancers = [network.add(f"lb{number}", f"10.0.0.2{number}") for number in (1, 2)]
    authority = Authority(network)
    own_certificates = [self_signed(network.directory, f"own-{number}", "DNS:own.test") for number in (1, 2)]
    for certificate in own_certificates:
        authority.trusted.load_verify_locations(certificate)
    token = set_up()
    # Each balancer gets the challenges of one domain, whichever of them orders.
    for domain, balancer in zip(DOMAINS, balancers, strict=True):
        authority.point(domain, balancer)
    current = get_first_certificates(authority.start_pebble(14000, SHORT_LIFETIME))
    for stage in (renew_and_replace, change_the_authority, lose_the_secrets, obey_a_rate_limit):
        current = stage(current)
    reboot_without_masters(current)
