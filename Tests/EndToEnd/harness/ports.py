"""Free loopback ports out of the range of this run."""

import itertools
import random
import socket

from . import settings

_PORTS = range(settings.FIRST_PORT, settings.LAST_PORT + 1)
_turns = itertools.cycle(random.sample(_PORTS, len(_PORTS)))


def free_port() -> int:
    """A port nobody listens on. It comes again only after all others, whichever threads ask."""
    for port in itertools.islice(_turns, len(_PORTS)):
        if _is_free(port):
            return port
    raise RuntimeError(f"no free port in {settings.FIRST_PORT}-{settings.LAST_PORT}")


def _is_free(port: int) -> bool:
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True
