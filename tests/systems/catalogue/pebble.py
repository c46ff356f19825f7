"""Pebble, an ACME server for tests, on a host of its own. It resolves names only through its own test server."""

import json
import ssl

from cluster import run, wait_for

IP = "10.0.0.30"


def self_signed(directory, name, subject):
    """Returns the path of a certificate. Its key is beside it."""
    path = directory / f"{name}.pem"
    key = f"-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {path}.key"
    extensions = f"-addext subjectAltName={subject} -addext basicConstraints=CA:FALSE"
    run(*f"openssl req -x509 {key} -days 90 -subj /CN={name} {extensions} -out {path}".split())
    return path


class Authority:
    """A name leads to a closed port, until it is pointed at a balancer."""

    def __init__(self, network):
        self.host = network.add("ca", IP)
        # That of the ACME directory.
        self.certificate = self_signed(network.directory, "pebble", f"IP:{IP},IP:{network.SWITCH}")
        # For clients of the balancers.
        self.trusted = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        servers = "-dns01 127.0.0.1:8053 -management 127.0.0.1:8055 -http01 '' -https01 '' -tlsalpn01 ''"
        self.host.run(f"setsid pebble-challtestsrv {servers} -defaultIPv4 {IP} -defaultIPv6 '' >$DISK/dns.log 2>&1 &")

    def point(self, domain, balancer):
        post = "curl -sSf --retry 20 --retry-connrefused -d @- 127.0.0.1:8055"
        self.host.run(f"{post}/clear-a", input=json.dumps({"host": domain}))
        self.host.run(f"{post}/add-a", input=json.dumps({"host": domain, "addresses": [balancer.ip]}))

    def start_pebble(self, port, lifetime):
        """The certificates' lifetime is in seconds."""
        return Pebble(self, port, lifetime)


class Pebble:
    def __init__(self, authority, port, lifetime):
        self.host = authority.host
        self.directory = f"https://{IP}:{port}/dir"
        self.name = f"pebble-{port}"
        settings = {
            "listenAddress": f"{IP}:{port}",
            "managementListenAddress": f"{IP}:{port + 1}",
            "certificate": str(authority.certificate),
            "privateKey": f"{authority.certificate}.key",
            "httpPort": 80,
            "tlsPort": 443,
            "certificateValidityPeriod": lifetime,
        }
        self.host.run(f"cat >{self.name}.json", input=json.dumps({"pebble": settings}))
        variables = "PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=50"
        command = f"{variables} setsid pebble -strict -config {self.name}.json -dnsserver 127.0.0.1:8053"
        self.pid = int(self.host.run(f"{command} >$DISK/{self.name}.log 2>&1 & echo $!"))
        fetch_root = f"curl -sSf --cacert {authority.certificate} https://{IP}:{port + 1}/roots/0"
        authority.trusted.load_verify_locations(cadata=wait_for("Pebble", lambda: self.host.run(fetch_root)))

    def issued(self):
        return self.host.log(self.name).count("Issued certificate serial")
