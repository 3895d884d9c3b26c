"""The two tiered topics of a trial with a tier, and the values that must be gone or encrypted.

Only the actions in `tier_actions` write them, and wait for the upload. So no step, not even a restore from an older
backup, may lose one of their records or bring back an erased one.
"""

from dataclasses import dataclass, field
from pathlib import Path

from failures import NotYet, Violation

SECRET, PLAIN = "tiered-secret", "tiered-plain"
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.ms": "1", "segment.ms": "100",
          "segment.index.bytes": "12", "index.interval.bytes": "1"}
TIER_TOPICS = {SECRET: {**TIERED, "ottla.encrypt": "true"}, PLAIN: TIERED}
TIER_SETTINGS = {"remote.log.manager.task.interval.ms": "300", "ottla.tier.restore.point.interval.ms": "1000",
                 "ottla.tier.delete.delay.ms": "1000", "ottla.tier.metadata.runs": "8"}


@dataclass
class TierBooks:
    bucket: Path
    root_key: Path
    # By topic, the key and the value at each offset.
    records: dict[str, dict[int, tuple[bytes, bytes]]] = field(default_factory=lambda: {it: {} for it in TIER_TOPICS})
    erased: set[bytes] = field(default_factory=set)

    def settings(self) -> dict[str, str]:
        return {**TIER_SETTINGS, "ottla.tier.url": f"file://{self.bucket}",
                "ottla.encryption.root.key": f"file:{self.root_key}"}

    def compare(self, topic: str, found: dict[int, tuple[bytes, bytes]]) -> None:
        expected = self.records[topic]
        if lost := sorted(offset for offset, record in expected.items() if found.get(offset) != record):
            raise Violation("lost-record", f"{topic} lacks {len(lost)} uploaded records, at offsets {lost[:10]}")
        if back := sorted(set(found) - set(expected)):
            raise Violation("deleted-record", f"{topic} has erased or deleted records at offsets {back[:10]}")

    def search(self, *folders: Path) -> None:
        """No file has a value of the encrypted topic. One with an erased value may still be about to be rewritten."""
        for path in (path for folder in (self.bucket, *folders) for path in folder.rglob("*") if path.is_file()):
            try:
                data = path.read_bytes()
            except FileNotFoundError:
                continue
            if f"<{SECRET}:".encode() in data:
                raise Violation("plain-text", f"{path} holds a value of {SECRET} in plain text")
            if f"<{PLAIN}:".encode() in data and (left := [value for value in self.erased if value in data]):
                raise NotYet(f"{path} holds the erased value {left[0]!r}")
