"""A conda channel and a Maven repository for hosts without a route out. `need_mirror` in tests/tools.sh fills them.

mirror = Mirror(network)
mirror.configure(host)
"""

import hashlib
import json
import os
import shutil
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

SETTINGS = (
    "<settings><mirrors><mirror><id>test</id><mirrorOf>*</mirrorOf><url>{}/maven</url></mirror></mirrors></settings>\n"
)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_HEAD(self):
        content = self.server.mirror.read(self.path)
        self.send_response(404 if content is None else 200)
        self.send_header("Content-Length", str(len(content or b"")))
        self.end_headers()
        return content or b""

    def do_GET(self):
        self.wfile.write(self.do_HEAD())

    def log_message(self, *arguments):
        pass


class Mirror:
    """Listens on the network's switch, or without a network on loopback. With `is_up` false, it has no files."""

    def __init__(self, network=None):
        self.tools = Path(os.environ["CATALOGUE_MIRROR"])
        self.network = network
        self.is_up = True
        self.packages = {}
        for path in (self.tools / "micromamba/pkgs").glob("**/info/repodata_record.json"):
            record = json.loads(path.read_text())
            archive = path.parents[2] / record["fn"]
            if archive.exists():
                self.packages[archive.name] = archive, {key: record[key] for key in record.keys() - {"url", "channel"}}
        server = ThreadingHTTPServer((network.switch if network else "127.0.0.1", 0), Handler)
        server.socket.listen(128)
        server.mirror = self
        self.url = "http://{}:{}".format(*server.server_address)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def condarc(self):
        return f"channel_alias: {self.url}\nmirrored_channels:\n  conda-forge: [{self.url}/conda-forge]\n"

    def configure(self, host):
        """Writes the clients' configuration into the host's /etc, and puts micromamba beside `mesos`."""
        host.run("mkdir -p /etc/conda && cat >/etc/conda/.condarc", input=self.condarc())
        host.run("mkdir -p /etc/maven && cat >/etc/maven/settings.xml", input=SETTINGS.format(self.url))
        client = self.network.directory / "bin/micromamba"
        if not client.exists():
            client.symlink_to(shutil.which("micromamba"))

    def configure_home(self, home):
        """Writes the clients' configuration for the agents that have this home directory."""
        (home / ".condarc").write_text(self.condarc())
        (home / ".m2").mkdir(exist_ok=True)
        (home / ".m2/settings.xml").write_text(SETTINGS.format(self.url))

    def read(self, path):
        if not self.is_up or ".." in path:
            return None
        match path.strip("/").split("/"):
            case ["conda-forge", platform, "repodata.json"]:
                return self.index(platform)
            case ["conda-forge", _, name] if name in self.packages:
                return self.packages[name][0].read_bytes()
            case ["maven", *_, name] if name.endswith(".sha1"):
                content = self.read(path.removesuffix(".sha1"))
                return content and hashlib.sha1(content).hexdigest().encode()
            case ["maven", *directories, name]:
                # A local repository adds the origin to the name of this file.
                pattern = name.replace("maven-metadata", "maven-metadata-*")
                file = next(self.tools.joinpath("maven", *directories).glob(pattern), None)
                return file and file.read_bytes()
        return None

    def index(self, platform):
        index = {"info": {"subdir": platform}, "packages": {}, "packages.conda": {}}
        for name, (_, record) in self.packages.items():
            if record["subdir"] == platform:
                index["packages.conda" if name.endswith(".conda") else "packages"][name] = record
        return json.dumps(index).encode()


def use_mirror(cluster):
    """A cluster's `before_start`, which serves all its agents."""
    Mirror(getattr(cluster, "network", None)).configure_home(cluster.directory)
