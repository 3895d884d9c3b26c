"""What the Debian package and the archive of scripts/package hold. The suite `install` installs them."""

import gzip
import hashlib
import io
import os
import subprocess
import sys
import tarfile
from pathlib import Path

from harness.report import Report

ROOT = Path(__file__).resolve().parents[3]
SETTINGS = "./etc/ottla/server.properties"
DOCUMENTS = "./usr/share/doc/ottla"
# One line of the notices of RocksDB, AWS-LC, OpenSSL and jemalloc, and one crate.
NOTICED = ["rocksdb/LICENSE.Apache", "aws-lc/LICENSE", "openssl/LICENSE.txt", "Jason Evans", "\ntokio "]
# And of what no crate has a file for: GCC's runtime, the tables in Rust's library, and xxHash in RocksDB.
NOTICED += ["libstdc++", "GCC RUNTIME LIBRARY EXCEPTION", "UNICODE LICENSE V3", "Copyright (C) 2012-2021 Yann Collet"]


def output(*command: str | Path) -> bytes:
    """What a command prints."""
    return subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout


def content(files: tarfile.TarFile, name: str) -> bytes:
    """The bytes of one file."""
    file = files.extractfile(name)
    assert file, f"{name} is no plain file"
    return file.read()


def main() -> int:
    program, work = os.environ["OTTLA_BIN"], os.environ["OTTLA_WORK"]
    # To compress the program would take most of the time.
    os.environ["DPKG_DEB_COMPRESSOR_TYPE"] = "none"
    built = output(ROOT / "scripts" / "package", "--binary", program, "--output", work)
    archive_path, package = built.decode().splitlines()
    archive, folder = tarfile.open(archive_path), Path(archive_path).name.removesuffix(".tar.gz")
    files, control = (tarfile.open(fileobj=io.BytesIO(output("dpkg-deb", part, package)))
                      for part in ("--fsys-tarfile", "--ctrl-tarfile"))
    report = Report()
    with report.check("settings-are-closed"):
        for settings in (files.getmember(SETTINGS), archive.getmember(f"{folder}/server.properties")):
            assert settings.mode == 0o640, f"{settings.name} has mode {settings.mode:o}"
    with report.check("authorities"):
        depends = output("dpkg-deb", "--field", package, "Depends").decode()
        assert "ca-certificates" in depends, depends
    with report.check("notices"):
        for text in (content(files, f"{DOCUMENTS}/copyright"), content(archive, f"{folder}/NOTICES")):
            missing = [words for words in NOTICED if words not in text.decode()]
            assert not missing, missing
    with report.check("monitoring"):
        for source in (ROOT / "docs/prometheus/alerts.yml", ROOT / "docs/grafana/dashboard.json"):
            assert content(files, f"./usr/share/ottla/{source.name}") == source.read_bytes()
            assert content(archive, f"{folder}/{source.name}") == source.read_bytes()
    with report.check("completion"):
        script = content(files, "./usr/share/bash-completion/completions/ottla")
        assert script == output(program, "completion", "bash") and b"--bootstrap-server" in script
    with report.check("changelog"):
        changelog = gzip.decompress(content(files, f"{DOCUMENTS}/changelog.gz"))
        parser = ["dpkg-parsechangelog", "--file", "-", "--show-field", "Version"]
        parsed = subprocess.run(parser, input=changelog, capture_output=True)
        assert (parsed.stdout, parsed.stderr) == (output("dpkg-deb", "--field", package, "Version"), b""), parsed
    with report.check("checksums"):
        names = [member.name for member in files if member.isfile() and member.name != SETTINGS]
        sums = [f"{hashlib.md5(content(files, name)).hexdigest()}  {name.removeprefix('./')}" for name in names]
        assert sorted(content(control, "./md5sums").decode().splitlines()) == sorted(sums)
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
