"""Groups from a claim of a token, on three nodes: through both kinds of envelope, and after a second login."""

import base64
import json
import time
from pathlib import Path

from harness.raw_client import RawClient
from harness.waiting import until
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


class Session(RawClient):
    """One connection to one node, so that no client library chooses another. Each call returns its error code."""

    def log_in(self, user: str, *groups: str) -> int:
        """SaslHandshake and SaslAuthenticate; also on a connection that has logged in."""
        # A broker refuses a second login soon after the first.
        until("the handshake", lambda: not self.call("SaslHandshake", 1, mechanism="OAUTHBEARER")["error_code"])
        message = f"n,,\x01auth=Bearer {token(user, groups)}\x01\x01"
        return int(self.call("SaslAuthenticate", 1, auth_bytes=message)["error_code"])

    def try_create(self, name: str) -> int:
        """CreateTopics, with one partition on each node."""
        wanted = {"name": name, "num_partitions": 3, "replication_factor": 1, "assignments": [], "configs": []}
        response = self.call("CreateTopics", 2, topics=[wanted], timeout_ms=30_000, validate_only=False)
        return int(response["topics"][0]["error_code"])

    def create_token(self, owner: str) -> int:
        """CreateDelegationToken."""
        kind, name = owner.split(":")
        return int(self.call("CreateDelegationToken", 3, owner_principal_type=kind, owner_principal_name=name,
                             renewers=[], max_lifetime_ms=-1)["error_code"])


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
            assert session.try_create(f"shop-{number}") == TOPIC_DENIED
            assert (session.log_in("alice", "other", "sales"), session.try_create(f"shop-{number}")) == (0, 0)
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
