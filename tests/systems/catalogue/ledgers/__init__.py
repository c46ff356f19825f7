"""What production.py needs to know about each package. A module has the package's name, and these members:

    OLD, NEW          two versions of the program, with a direct upgrade between them
    COUNT             the option for the number of instances
    OPTIONS           further options for every stack
    COPIES_VOLUMES    whether a backup needs --stop
    ERRORS            the exceptions of a client that cannot reach the program, or is refused
    write(access, numbers)    returns only if the program has acknowledged all the numbers
    read(access)              the set of stored numbers, which stay stored
    is_refused(access)        whether the program itself turns this client away
    check_version(access, version)    asserts that the program runs this version, and that an upgrade to it is finalized

Each call makes its own connection, and ends within about 20 s if the program is down.
"""

from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True)
class Access:
    """What a client knows about a stack."""

    stack: str
    # Each is host:port.
    endpoints: list[str]
    # As `InstanceView` in frameworks/services/src/model.rs, for other ports and for roles.
    instances: list[dict]
    # Runs a command beside the first instance with `mesos exec`, and returns its output.
    execute: Callable[[str], str]
    user: str | None = None
    password: str | None = None
    # The path of the authority's certificate, if the stack has TLS.
    ca: str | None = None
