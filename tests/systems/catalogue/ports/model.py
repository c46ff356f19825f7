"""A row of the table of ports."""

from collections.abc import Callable
from dataclasses import dataclass

READ = "read"
WRITE = "write"
CLOSED: frozenset[str] = frozenset()
READABLE = frozenset({READ})
OPEN = frozenset({READ, WRITE})


@dataclass(frozen=True)
class Port:
    name: str
    """For a port that a stack declares, `SERVICE.PORT`. Otherwise any name that is unique among its owner's rows."""
    attempt: Callable[[str, int], set[str]]
    """Tries to read and to write at a host and a port, and returns what has succeeded. It runs in the caller's process,
    so it may use only the standard library and programs on PATH. It must raise if the answer is not that of the expected
    protocol."""
    allows: frozenset[str] = CLOSED
    """What succeeds for each caller that reaches the port."""
    allows_on_loopback: frozenset[str] = CLOSED
    """What may also succeed for a caller on the port's own host."""
    protocol: str = "tcp"
    program: str | None = None
    """For a port that no stack declares: a regular expression that is searched in the command line of its process."""
    number: int | None = None
    """With `program`: the port's number, unless the kernel chooses it."""
    is_local: bool = False
    """Whether it must listen on loopback only."""
    is_optional: bool = False
    """Whether the test also passes if nothing listens there."""
