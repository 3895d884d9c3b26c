"""An operator's commands on one of the clusters of a trial."""

import json
import subprocess
from random import Random

from failures import LIMIT_S, eventually, require
from harness.cluster import Cluster
from model import PARTITIONS
from reader import Reader
from state_books import ANY_ACL, POLICY, PROTECTED, SERIALS, Estate

GROUP = "mirrored-readers"
# Key and value, by partition and offset.
Contents = dict[tuple[int, int], tuple[bytes, bytes]]


class Side:
    """One of the clusters. Its mirror of the other one is called `other`."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.reader = Reader(lambda: {node.number: node.bootstrap for node in cluster.nodes if node.process})
        self.estate = Estate(cluster, self.reader)
        self.has_mirror = False

    def attempt(self, *words: object, kill: Random | None = None) -> tuple[int, str]:
        """Runs a command. With `kill`, a node may be killed and started while it runs."""
        command = [self.cluster.target.program, *map(str, words), "--bootstrap-server", self.cluster.bootstrap]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True) as process:
            if kill and kill.random() < 0.4:
                victim = kill.choice(self.cluster.nodes)
                try:
                    process.wait(kill.random() * 0.6)
                except subprocess.TimeoutExpired:
                    victim.kill()
                    victim.start()
            said = process.communicate(timeout=LIMIT_S)[0]
        return process.returncode, said

    def must(self, *words: object, kill: Random | None = None) -> None:
        """Repeats a command until it succeeds, as an operator does after a node has failed."""
        kills = iter([kill])

        def run() -> None:
            code, said = self.attempt(*words, kill=next(kills, None))
            require(code == 0, f"{words}: exit code {code}: {said}")

        eventually("command", run)

    def order(self, *words: object, kill: Random | None = None) -> None:
        self.must("cluster-mirrors", "--mirror", "other", *words, kill=kill)

    def contents(self, topic: str) -> Contents:
        def read() -> Contents:
            leaders = [self.reader.placement(topic, index).leader for index in range(PARTITIONS)]
            logs = [self.reader.read(leader, topic, index) for index, leader in enumerate(leaders)]
            return {(index, offset): (it.key, it.value or b"")
                    for index, log in enumerate(logs) for offset, it in log.records.items()}

        return eventually("unserved", read)

    def offsets(self, topic: str) -> list[int]:
        return eventually("unserved", lambda: self.reader.committed(GROUP, topic))

    def erase(self, topic: str, *keys: bytes) -> int:
        """Returns the ID of the job."""
        receipt = self.cluster.nodes[0].work / f"receipt-{next(SERIALS)}.json"
        self.must("erase", "--topic", topic, *(f"--key={key.decode()}" for key in keys), "--yes", "--receipt", receipt)
        number = int(json.loads(receipt.read_text())["order"]["id"])
        self.estate.note_id("job", number)
        return number

    def set_password(self, user: str) -> None:
        password = f"password-{next(SERIALS)}"
        self.must("users", "set", user, "--password", password)
        eventually("command", lambda: require(self.estate.can_log_in(user, password), f"{user} cannot log in"))
        self.estate.books.revoke_login(user)
        self.estate.books.passwords[user] = password

    def delete_user(self, user: str) -> None:
        """Also if the user does not exist."""
        self._delete("users", user)
        self.estate.books.revoke_login(user)

    def delete_grant(self, principal: str) -> None:
        def delete() -> None:
            response = self.estate.call("DeleteAcls", filters=[{**ANY_ACL, "principal_filter": principal}])
            require(not response["filter_results"][0]["error_code"], f"DeleteAcls returns {response}")

        eventually("command", delete)
        self.estate.books.revoke_grant(principal)

    def protect(self) -> None:
        self.unprotect()
        self.must("policies", "create", POLICY, "--topics", "|".join(PROTECTED), "--deletion-protection")
        self.estate.books.is_protected = True

    def unprotect(self) -> None:
        self._delete("policies", POLICY)
        self.estate.books.is_protected = False

    def _delete(self, kind: str, name: str) -> None:
        """Repeats the command until it finds nothing to delete."""
        def run() -> None:
            said = self.attempt(kind, "delete", name, "--yes")[1]
            require("does not exist" in said, said)

        eventually("command", run)
