"""Taking a member's directory back to etcd 3.4."""

from .api import Client
from .member import Member
from .waiting import wait_until


def take_back(member: Member, client: Client) -> None:
    """Makes the directory one that etcd 3.4 opens: alone, ours speaks for 3.7."""

    def is_ready() -> bool:
        # Refused until the member has raised the cluster version, which it does only after it has begun to serve.
        client.call("Maintenance.Downgrade", action=1, version="3.4")
        return "The server is ready to downgrade" in member.log()

    wait_until(is_ready, "the directory to be ready for 3.4", interval=0.05)
