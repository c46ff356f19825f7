"""The ACME account and certificate of release 0.6.0 stay in use. tests/fixtures/0.6.0/README.md describes them."""

import socket

from cluster import ROOT, run, step, wait_for
from hosts import Network
from pebble import Authority

SERIAL = "2EFA3F4F92E49A48"
THUMBPRINT = "6dU4CZ03BnE83L_9ru8RfkTzWoVgYO3TdfGcVGU-lKk"


class Site:
    """One host with all daemons, whose files are in /var/lib/mesos."""

    def __init__(self, network):
        run("ip", "link", "set", "lo", "up")
        self.host = network.add("node1", "10.0.0.1")
        self.data = self.host.disk / "data"
        self.authority = Authority(network)
        # The directory's URL is part of the secrets' names.
        self.pebble = self.authority.start_pebble(14000, lifetime=100 * 365 * 24 * 3600)

    def run(self, command):
        return self.host.run(f"cd /var/lib/mesos; export MESOS_CLUSTER_KEY=$PWD/key MESOS_MASTER=10.0.0.1:5050; {command}")

    def start(self, name, arguments):
        self.run(f"setsid mesos {arguments} </dev/null >>$DISK/{name}.log 2>&1 &")

    def start_master(self):
        self.start("master", "master --ip=10.0.0.1 --work_dir=master")
        self.start("services", "start services --ip=10.0.0.1")

    def start_balancer(self, domains):
        for domain in domains:
            self.authority.point(domain, self.host)
        acme = f"--acme-directory={self.pebble.directory} --acme-ca-file={self.authority.certificate}"
        files = "--haproxy-config=/var/lib/mesos/lb/haproxy.cfg --group=external"
        self.start(
            "lb", f"lb --master=$MESOS_MASTER --services=10.0.0.1:7080 {files} {acme} --acme-domains={','.join(domains)}"
        )

    def serial(self, domain):
        """That of the domain's certificate, once it is valid."""

        def connect():
            stream = socket.create_connection((self.host.ip, 443), timeout=60)
            with self.authority.trusted.wrap_socket(stream, server_hostname=domain) as verified:
                return verified.getpeercert()["serialNumber"]

        return wait_for(f"the certificate of {domain}", connect)

    def thumbprint(self):
        """That of the account whose challenges the balancer answers."""
        request = "curl -sSf -H 'Host: shop.test' 10.0.0.1/.well-known/acme-challenge/token"
        return wait_for("a challenge's response", lambda: self.run(request)).strip().removeprefix("token.")


def main():
    with Network() as network:
        site = Site(network)
        run("tar", "--no-same-owner", "-xf", ROOT / "tests/fixtures/0.6.0/acme.tar.gz", cwd=site.data)
        site.authority.trusted.load_verify_locations(cadata=(site.data / "root.pem").read_text())

        step("without masters, the balancer serves its copy")
        site.start_balancer(["shop.test"])
        assert site.serial("shop.test") == SERIAL

        step("without its copy, it gets the certificate from the masters")
        site.host.power_off()
        site.host.boot()
        site.run("rm -r lb/*")
        site.start_master()
        site.start_balancer(["shop.test", "new.test"])
        assert site.serial("shop.test") == SERIAL

        step("the account orders another one")
        site.serial("new.test")
        assert (site.thumbprint(), site.pebble.issued()) == (THUMBPRINT, 1)


if __name__ == "__main__":
    main()
