"""The users, ACLs, policy, schemas and IDs of one cluster, and their checks.

Invariants: access that was revoked on a cluster never becomes valid there again, a guarded topic never exists without
its DENY ACL, every record decodes with the schema that it was written with, and no ID is given out twice. Only the
restore of a cluster without a tier may undo the changes since its backup, because nothing else has a record of them.
"""

import base64
import hashlib
import hmac
import itertools
import json
from collections import defaultdict
from dataclasses import dataclass, field
from http.client import HTTPException
from typing import Any

from failures import NotYet, Violation, eventually, require
from harness.broker import free_ports
from harness.cluster import Cluster, Node
from harness.raw_client import RawClient
from harness.web import Web
from reader import TIMEOUT_S, Reader

# The records of `TYPED` are `ID:FIELD`: the ID of a schema, and the name of its only field.
TYPED, GUARDED = "typed", "guarded-"
# The policy protects whichever of these topics exist.
POLICY, PROTECTED = "protection", (TYPED, "mirrored-0")
SUPER_USER = "root"
# How long a change may take to reach every node, or to be adopted from the tier.
SPREAD_S = 30
POLICY_VIOLATION = 44
ANY_ACL = {"resource_type_filter": 1, "resource_name_filter": None, "pattern_type_filter": 1, "principal_filter": None,
           "host_filter": None, "operation": 1, "permission_type": 1}
SERIALS = itertools.count()


def secure(node: Node) -> None:
    """Adds an authorizer, a SCRAM listener and a registry. Clients of `bootstrap` are super users."""
    login_port, registry_port = free_ports(2)
    node.client_listeners = f"PLAINTEXT://{node.bootstrap},SASL://{node.host}:{login_port}"
    node.settings.update({
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:ANONYMOUS;User:{SUPER_USER}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256",
        "listener.name.sasl.scram-sha-256.sasl.jaas.config":
            "org.apache.kafka.common.security.scram.ScramLoginModule required;",
        "connection.failed.authentication.delay.ms": "0",
        "ottla.registry.listener": f"{node.host}:{registry_port}",
        "ottla.http.login.listeners": "PLAINTEXT",
    })


@dataclass
class StateBooks:
    """What a backup holds."""

    passwords: dict[str, str] = field(default_factory=dict)
    # The principals that have an ACL.
    grants: set[str] = field(default_factory=set)
    revoked_logins: set[tuple[str, str]] = field(default_factory=set)
    revoked_grants: set[str] = field(default_factory=set)
    is_protected: bool = False
    typed: set[bytes] = field(default_factory=set)

    def revoke_login(self, user: str) -> None:
        if password := self.passwords.pop(user, None):
            self.revoked_logins.add((user, password))

    def revoke_grant(self, principal: str) -> None:
        self.grants.discard(principal)
        self.revoked_grants.add(principal)

    def take_over(self, source: "StateBooks", *, is_complete: bool) -> None:
        """Clients move here. A forced cutover does not promise that the latest changes have arrived."""
        self.passwords, self.grants = dict(source.passwords), set(source.grants)
        self.is_protected = source.is_protected and is_complete
        if is_complete:
            self.revoked_logins |= source.revoked_logins
            self.revoked_grants |= source.revoked_grants


class Estate:
    """A cluster that `secure` has prepared, with its books."""

    def __init__(self, cluster: Cluster, reader: Reader) -> None:
        self.cluster = cluster
        self.reader = reader
        self.books = StateBooks()
        # By kind. No restore takes these back.
        self.given_ids: defaultdict[str, set[int]] = defaultdict(set)

    def note_id(self, kind: str, number: int) -> None:
        if number in self.given_ids[kind]:
            raise Violation("reused-id", f"{kind} ID {number} was given out twice")
        self.given_ids[kind].add(number)

    def call(self, api: str, /, **fields: Any) -> Any:
        """Version 1 of a request, to any node."""
        return self.reader.call(self._node().number, api, 1, **fields)

    def register(self) -> bytes:
        """Registers a new schema, and returns a record for it."""
        name = f"field{next(SERIALS)}"
        schema = json.dumps({"type": "record", "name": "Event", "fields": [{"name": name, "type": "int"}]})
        number = eventually("unserved", lambda: self._registry(f"/subjects/{name}/versions", {"schema": schema}))["id"]
        self.note_id("schema", number)
        return f"{number}:{name}".encode()

    def check(self, *, is_live: bool) -> None:
        eventually("revoked-access", self._require_revoked, SPREAD_S)
        eventually("unserved", self._check_guards)
        eventually("unserved", self._take_producer_ids)
        if is_live and self.books.is_protected:
            eventually("lost-protection", self._require_protected, SPREAD_S)
        if self.books.typed:
            self.register()
            eventually("lost-schema", self._check_records, SPREAD_S)

    def _require_revoked(self) -> None:
        valid = [user for user, password in self.books.revoked_logins if self.can_log_in(user, password)]
        require(not valid, f"revoked passwords of {valid} are valid")
        granted = {principal for _, principal in self._acls()} & self.books.revoked_grants
        require(not granted, f"the deleted ACLs of {granted} exist")

    def _check_guards(self) -> None:
        """One node serves both requests, and the topics come first, so its ACLs are at least as new."""
        topics = {name for name in self.reader.placements(self._node().number) if name.startswith(GUARDED)}
        if exposed := topics - {resource for resource, _ in self._acls()}:
            raise Violation("revoked-access", f"the topics {exposed} exist without their DENY ACL")

    def _take_producer_ids(self) -> None:
        for number in self.reader.addresses():
            response = self.reader.call(number, "InitProducerId", 1, transactional_id=None, transaction_timeout_ms=0)
            require(not response["error_code"], f"InitProducerId returns {response}")
            self.note_id("producer", response["producer_id"])

    def _require_protected(self) -> None:
        for topic in self.reader.placements().keys() & PROTECTED:
            wanted = [{"name": topic, "partitions": [{"partition_index": 0, "offset": 0}]}]
            leader = self.reader.placement(topic, 0).leader
            response = self.reader.call(leader, "DeleteRecords", 1, topics=wanted, timeout_ms=3000)
            code = response["topics"][0]["partitions"][0]["error_code"]
            require(code == POLICY_VIOLATION, f"DeleteRecords for the protected topic {topic} returns {code}")

    def _check_records(self) -> None:
        log = self.reader.read(self.reader.placement(TYPED, 0).leader, TYPED, 0)
        values = {record.value or b"" for record in log.records.values()}
        if lost := self.books.typed - values:
            raise Violation("lost-record", f"{TYPED} starts at offset {log.start}, and lacks {sorted(lost)[:3]}")
        for number, name in (value.decode().split(":") for value in values):
            found = json.loads(self._registry(f"/schemas/ids/{number}")["schema"])["fields"][0]["name"]
            if found != name:
                raise Violation("wrong-schema", f"a record of {name} decodes as {found}, by schema ID {number}")

    def can_log_in(self, user: str, password: str) -> bool:
        try:
            with RawClient(str(self._node().client_listeners).split("//")[-1], TIMEOUT_S) as connection:
                return _scram(connection, user, password)
        except OSError as error:
            raise NotYet(f"the login of {user}: {error!r}") from None

    def _acls(self) -> set[tuple[str, str]]:
        """The resource and the principal of each."""
        response = self.call("DescribeAcls", **ANY_ACL)
        require(not response["error_code"], f"DescribeAcls returns {response}")
        return {(it["resource_name"], acl["principal"]) for it in response["resources"] for acl in it["acls"]}

    def _registry(self, path: str, body: object = None) -> Any:
        web = Web(f"http://{self._node().settings['ottla.registry.listener']}")
        try:
            response = web.post(path, body) if body else web.get(path)
        except (OSError, HTTPException) as error:
            raise NotYet(f"the registry: {error!r}") from None
        finally:
            web.close()
        require(response.status == 200, str(response))
        return response.json

    def _node(self) -> Node:
        running = [node for node in self.cluster.nodes if node.process]
        return running[self.reader.turn % len(running)]


def _scram(connection: RawClient, user: str, password: str) -> bool:
    """RFC 5802 with SHA-256."""
    connection.call("SaslHandshake", 1, mechanism="SCRAM-SHA-256")
    first = f"n={user},r=nonce"
    response = connection.call("SaslAuthenticate", 0, auth_bytes=f"n,,{first}")
    if response["error_code"]:
        return False
    challenge = response["auth_bytes"].decode()
    parts = dict(part.split("=", 1) for part in challenge.split(","))
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), base64.b64decode(parts["s"]), int(parts["i"]))
    key = hmac.digest(salted, b"Client Key", "sha256")
    final = f"c=biws,r={parts['r']}"
    signature = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge},{final}".encode(), "sha256")
    proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))).decode()
    return not connection.call("SaslAuthenticate", 0, auth_bytes=f"{final},p={proof}")["error_code"]
