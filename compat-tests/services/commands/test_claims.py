"""Groups from a claim of a token, on three nodes: through both kinds of envelope, and after a second login."""

import base64
import json
import socket
import struct
import time
from pathlib import Path

from harness.waiting import LIMIT_S, until
from harness.web import Site, Web

SETTINGS = {"ottla.sasl.oauthbearer.groups.claim": "realm_access.roles", "delegation.token.secret.key": "secret",
            "connections.max.reauth.ms": "3600000"}
COLLECTIVES = ("Role", "RedpandaRole", "Group", "Members")
TOPIC_DENIED, TOKEN_DENIED, INVALID_PRINCIPAL_TYPE = 29, 65, 67


def token(user: str, groups: object) -> str:
    """An unsigned token with these groups where Keycloak puts them."""
    now = int(time.time())
    parts = ({"alg": "none"}, {"sub": user, "iat": now - 1, "exp": now + 600, "realm_access": {"roles": groups}})
    return "".join(base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=").decode() + "." for part in parts)


class Session:
    """One connection to one node, so that no client library chooses another. Each call returns its error code."""

    def __init__(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        with socket.create_connection((host, int(port)), LIMIT_S) as connection:
            self.stream = connection.makefile("rwb")

    def log_in(self, user: str, *groups: str) -> int:
        """SaslHandshake and SaslAuthenticate; also on a connection that has logged in."""
        # A broker refuses a second login soon after the first.
        until("the handshake", lambda: self._call(17, 1, _string("OAUTHBEARER"))[:2] == b"\0\0")
        message = f"n,,\x01auth=Bearer {token(user, groups)}\x01\x01".encode()
        return int.from_bytes(self._call(36, 1, struct.pack(">i", len(message)) + message)[:2], "big")

    def create_topic(self, name: str) -> int:
        """CreateTopics, with one partition on each node."""
        body = struct.pack(">i", 1) + _string(name) + struct.pack(">ihiii?", 3, 1, 0, 0, 30_000, False)
        return int.from_bytes(self._call(19, 2, body)[10 + len(name):][:2], "big")

    def create_token(self, owner: str) -> int:
        """CreateDelegationToken."""
        names = b"".join(bytes([len(part) + 1]) + part.encode() for part in owner.split(":"))
        return int.from_bytes(self._call(38, 3, b"\0" + names + struct.pack(">bqb", 1, -1, 0))[1:3], "big")

    def _call(self, key: int, version: int, body: bytes) -> bytes:
        request = struct.pack(">hhi", key, version, 1) + _string("claims") + body
        self.stream.write(struct.pack(">i", len(request)) + request)
        self.stream.flush()
        return self.stream.read(int.from_bytes(self.stream.read(4), "big"))[4:]


def _string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def test_groups_of_tokens(work: Path) -> None:
    """Only a group of her token allows alice anything."""
    with Site(work, 3, SETTINGS, secured=True) as site:
        site.ottla("acls", "add", "--principal", "Group:interns", "--deny", "--operation", "all", "--topic", "shop-1")
        site.ottla("roles", "create", "shop", "--preset", "owner", "--prefix", "shop-")
        site.ottla("roles", "assign", "shop", "Group:sales")
        sessions = [Session(node.bootstrap) for node in site.nodes]
        assert [session.log_in("alice", "other") for session in sessions] == [0, 0, 0]
        for number, session in enumerate(sessions, 1):
            console = site.web("console", number)
            until("the role on every node", lambda: b"Group:sales" in console.get("/roles").body)
            # At least two of the nodes forward to the controller.
            assert session.create_topic(f"shop-{number}") == TOPIC_DENIED
            assert (session.log_in("alice", "other", "sales"), session.create_topic(f"shop-{number}")) == (0, 0)
        _through_the_proxy(site)
        for user, groups, owner, expected in (
            ("alice", ["sales"], "User:alice", 0),
            ("alice", ["sales", "interns"], "User:alice", TOKEN_DENIED),
            *(("admin", [], f"{kind}:shop", INVALID_PRINCIPAL_TYPE) for kind in COLLECTIVES),
        ):
            session = Session(site.node().bootstrap)
            assert (session.log_in(user, *groups), session.create_token(owner)) == (0, expected), (groups, owner)


def _through_the_proxy(site: Site) -> None:
    """The client inside node 1 reaches the leaders on all nodes with the groups of each request."""
    def produce(groups: object) -> tuple[int, list[object]]:
        records = {"records": [{"value": 1, "partition": partition} for partition in range(3)]}
        rest = Web(site.url("rest"), f"Bearer {token('alice', groups)}")
        answer = rest.post("/topics/shop-1", records, kind="application/vnd.kafka.json.v2+json")
        return answer.status, [offset["offset"] for offset in answer.json.get("offsets", [])]

    assert produce(["sales"]) == (200, [0, 0, 0])
    assert [produce(groups)[0] for groups in ([], ["sales", "interns"], ["sales", 1])] == [403, 403, 401]
    assert produce("sales") == (200, [1, 1, 1])
