"""What stands between clients and members in real installations: nginx and haproxy with their defaults, and a hosts file."""

import socket
import subprocess
from pathlib import Path

from .ports import free_port
from .waiting import wait_until


class Neighbour:
    """Somebody else's program, as one process that listens on `ports`."""

    def __init__(self, command: list[str], ports: list[int], log: Path) -> None:
        self.ports = ports
        self.log_path = log
        with open(log, "wb") as output:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        try:
            wait_until(self._listens, f"{command[0]} to listen")
        except BaseException:
            self.close()
            raise

    def _listens(self) -> bool:
        assert self.process.poll() is None, self.log_path.read_text()
        try:
            for port in self.ports:
                socket.create_connection(("127.0.0.1", port), 5).close()
        except ConnectionRefusedError:
            return False
        return True

    def endpoints(self) -> list[str]:
        return [f"127.0.0.1:{port}" for port in self.ports]

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


# nginx sends GOAWAY after so many requests on a connection (keepalive_requests).
NGINX_REQUESTS = 1000


def nginx(endpoints: list[str], directory: Path) -> Neighbour:
    """One port for each member. That of a dead member takes connections, and answers every call with a page of status 502."""
    ports = [free_port() for _ in endpoints]
    servers = "\n".join(
        f"server {{ listen 127.0.0.1:{port} http2; location / {{ grpc_pass grpc://{endpoint}; }} }}"
        for port, endpoint in zip(ports, endpoints, strict=True))
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = " ".join(f"{kind}_temp_path {directory}/nginx-{kind};" for kind in kinds)
    file = directory / "nginx.conf"
    file.write_text(f"""
        daemon off; master_process off; pid {directory}/nginx.pid; error_log stderr;
        events {{}}
        http {{ access_log off; {folders}
        {servers} }}
    """)
    return Neighbour(["/usr/sbin/nginx", "-e", "stderr", "-p", str(directory), "-c", str(file)], ports, directory / "nginx.log")


def haproxy(endpoints: list[str], directory: Path) -> Neighbour:
    """One port for all members, with the timeouts of Debian's file. A connection whose turn is a dead member's is taken, stays
    silent for some seconds, and is closed."""
    port = free_port()
    file = directory / "haproxy.cfg"
    file.write_text("\n".join([
        "defaults", "  timeout connect 5000", "  timeout client 50000", "  timeout server 50000",
        "listen etcd", f"  bind 127.0.0.1:{port}",
        *(f"  server member{number} {endpoint}" for number, endpoint in enumerate(endpoints)), ""]))
    return Neighbour(["/usr/sbin/haproxy", "-db", "-f", str(file)], [port], directory / "haproxy.log")


def sidecars(ports: dict[int, int], directory: Path) -> Neighbour:
    """Passes the bytes for each port on to another, as the proxies of a service mesh do."""
    file = directory / "sidecars.cfg"
    file.write_text("defaults\n  timeout connect 5s\n  timeout client 1h\n  timeout server 1h\n" + "".join(
        f"listen to{port}\n  bind 127.0.0.1:{port}\n  server member 127.0.0.1:{behind}\n" for port, behind in ports.items()))
    return Neighbour(["/usr/sbin/haproxy", "-db", "-f", str(file)], list(ports), directory / "sidecars.log")


def haproxy_of_http2(endpoints: list[str], directory: Path) -> Neighbour:
    """One port for each member. It answers pings and opens windows by itself, also for a member that is frozen."""
    ports = [free_port() for _ in endpoints]
    file = directory / "haproxy.cfg"
    file.write_text("defaults\n  mode http\n  timeout connect 5s\n  timeout client 1h\n  timeout server 1h\n" + "".join(
        f"listen to{port}\n  bind 127.0.0.1:{port} proto h2\n  server member {endpoint} proto h2\n"
        for port, endpoint in zip(ports, endpoints, strict=True)))
    return Neighbour(["/usr/sbin/haproxy", "-db", "-f", str(file)], ports, directory / "haproxy.log")


def with_ipv6_localhost(directory: Path) -> list[str]:
    """The command that runs another one where `localhost` is also ::1, as on most machines. No member listens there."""
    hosts = directory / "hosts"
    hosts.write_text("127.0.0.1 localhost\n::1 localhost\n")
    return ["unshare", "--map-root-user", "--mount", "sh", "-ec", 'mount --bind "$0" /etc/hosts; exec "$@"', str(hosts)]
