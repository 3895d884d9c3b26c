"""A standby that is upgraded before its source (`OTTLA_PREVIOUS_BIN`)."""

import os
import secrets
import subprocess
from pathlib import Path

from harness import admin_requests
from harness.broker import Broker, Target
from harness.operated import ENCRYPTED
from harness.waiting import LIMIT_S


def test_mirror_inherits_the_default_encryption_of_an_old_source(tmp_path: Path) -> None:
    """Version 0.1 does not show `ottla.encrypt` on a topic that the brokers' default encrypts."""
    (tmp_path / "root.key").write_text(secrets.token_hex(32))
    key = {"ottla.encryption.root.key": f"file:{tmp_path / 'root.key'}"}
    with (Broker(Target("ottla", os.environ["OTTLA_PREVIOUS_BIN"]), tmp_path / "old", {**key, **ENCRYPTED}) as source,
          Broker(Target.from_env(), tmp_path / "new", key) as standby):
        for topic, own in (("secret", {}), ("public", {"ottla.encrypt": "false"})):
            admin_requests.create_topic(source.bootstrap, topic, 1, own, 1)
        (settings := tmp_path / "source.properties").write_text(f"bootstrap.servers={source.bootstrap}\n")
        for words in (["--create", "--mirror-config", str(settings)], ["--start", "--topics", "secret,public"]):
            subprocess.run([os.environ["OTTLA_BIN"], "cluster-mirrors", *words, "--mirror", "m", "--bootstrap-server",
                            standby.bootstrap], check=True, timeout=LIMIT_S)
        assert admin_requests.own_settings(standby.bootstrap, "secret").get("ottla.encrypt") == "true"
        assert admin_requests.own_settings(standby.bootstrap, "public").get("ottla.encrypt") == "false"
