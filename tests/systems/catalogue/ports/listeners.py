"""The sockets that listen in a network namespace."""

import ipaddress
import re
from dataclasses import dataclass
from pathlib import Path

from cluster import run


@dataclass(frozen=True)
class Listener:
    protocol: str
    ip: str
    number: int
    command: str
    """The command line of its process."""

    def is_local(self):
        address = ipaddress.ip_address(self.ip)
        return (getattr(address, "ipv4_mapped", None) or address).is_loopback

    def is_on_all_addresses(self):
        return ipaddress.ip_address(self.ip).is_unspecified

    def __str__(self):
        return f"{self.protocol} {self.ip}:{self.number} of `{self.command[:200]}`"


def of_namespace(pid):
    """The listeners in the network namespace of a process, apart from those of the test itself."""
    options = ["--no-header", "--listening", "--tcp", "--udp", "--numeric", "--processes"]
    found = set()
    for line in run("nsenter", f"--net=/proc/{pid}/ns/net", "ss", *options).splitlines():
        protocol, _, _, _, address, *_ = line.split()
        ip, _, number = address.rpartition(":")
        owners = [int(owner) for owner in re.findall(r"pid=(\d+)", line)]
        if owners == [1]:
            continue
        try:
            command = Path(f"/proc/{min(owners)}/cmdline").read_text().replace("\0", " ").strip() if owners else ""
        except (FileNotFoundError, ProcessLookupError):
            command = ""
        # Without a process, the socket has been closed meanwhile.
        if command:
            ip = re.sub(r"%\w+|[][]", "", ip).replace("*", "::")
            found.add(Listener(protocol, ip, int(number), command))
    return sorted(found, key=str)
