"""A release, as its users meet it. `OTTLA_RELEASE` names a folder of scripts/release, or one is made of `OTTLA_BIN`."""

import hashlib
import io
import os
import re
import shutil
import subprocess
import tarfile
import zipfile
from collections.abc import Callable
from functools import cache
from pathlib import Path

import pytest
import users
from harness import debian, toolchain
from harness.report import Report, Skipped, Unavailable
from users import HOME, ROOT

DEBIANS = {"12": "bookworm", "13": "trixie"}
FILES = {"archive": r"ottla-[\d.]+-linux-\w+\.tar\.gz", "package": r".*\.deb", "wheel": r".*\.whl", "npm": r".*\.tgz"}
OLDEST_GLIBC = "2.28"


def test_contents(report: Report) -> None:
    """The checksums name every file, and the archive and the packages hold the same program and notices."""
    subprocess.run(["sha256sum", "--check", "--quiet", "SHA256SUMS"], cwd=release(), check=True)
    listed = [line.split()[1] for line in (release() / "SHA256SUMS").read_text().splitlines()]
    assert sorted([*listed, "SHA256SUMS"]) == names(release()), listed
    packed = {kind: unpack(file(kind)) for kind in FILES}
    program, notices = (next(data for name, data in packed["archive"].items() if name.endswith(end))
                        for end in ("/ottla", "/NOTICES"))
    for kind, files in packed.items():
        assert program in files.values(), f"{kind} has another program than the archive"
        assert any(notices in data for data in files.values()), f"{kind} lacks the notices"
        report.figure(f"size-{kind}", round(file(kind).stat().st_size / 1e6, 1), "MB")


def test_folder(work: Path) -> None:
    """A release replaces an earlier one as a whole or not at all, and nothing else."""
    if not shutil.which("cc"):
        raise Unavailable("cc is not installed")
    output, small, script = work / "release", work / "small", work / "script"
    source = '#include <stdio.h>\nint main(void) { puts("ottla 0.0.2"); }'
    subprocess.run(["cc", "-x", "c", "-o", small, "-"], input=source, text=True, check=True)
    # It gets as far as the archive: no Debian package can be made of it.
    script.write_text("#!/bin/sh\necho ottla 0.0.2\n")
    script.chmod(0o755)
    output.mkdir()
    (output / "other.tgz").write_text("old")
    (output / "SHA256SUMS").write_text(f"{hashlib.sha256(b'old').hexdigest()}  other.tgz\n")
    refused = make_release(small, output)
    assert refused.returncode == 1 and "other.tgz is not part of an earlier release" in refused.stderr, refused
    (output / "other.tgz").rename(output / "ottla-0.0.1.tgz")
    refused = make_release(small, output)
    assert refused.returncode == 1 and "ottla-0.0.1.tgz is not part of an earlier release" in refused.stderr, refused
    (output / "SHA256SUMS").write_text(f"{hashlib.sha256(b'old').hexdigest()}  ottla-0.0.1.tgz\n")
    failed = make_release(script, output)
    assert (failed.returncode, failed.stdout) == (1, "") and "dpkg-shlibdeps" in failed.stderr, failed
    assert names(output) == ["SHA256SUMS", "ottla-0.0.1.tgz"]
    made = make_release(small, output)
    assert made.returncode == 0 and "has no image" in made.stderr, made
    assert sorted(Path(line).name for line in made.stdout.splitlines()) == names(output)
    assert len(names(output)) == len(FILES) + 1 and "ottla-0.0.1.tgz" not in names(output), names(output)


@pytest.mark.case_name("oldest-glibc")
def test_oldest_glibc(work: Path) -> None:
    """A program whose wheel claims glibc 2.28 runs on that one, and needs no libstdc++."""
    if f"manylinux_{OLDEST_GLIBC.replace('.', '_')}_" not in file("wheel").name:
        raise Skipped(f"{file('wheel').name} does not claim glibc {OLDEST_GLIBC}")
    depends = subprocess.check_output(["dpkg-deb", "--field", file("package"), "Depends"], text=True)
    # Its libc6 is newer all the same: dpkg-shlibdeps names the release that moved a function out of libpthread.
    assert "libc6" in depends and "libstdc++" not in depends, depends
    system = users.bare(DEBIANS["12"], work, users.TOOLS, file("archive"), users.HERE / "example.sh")
    for library in old_libraries():
        system.put(library, "/opt/old")
    loader = f"/opt/old/ld-{OLDEST_GLIBC}.so --inhibit-cache --library-path /opt/old"
    loaded = system.run(f"cd {HOME}\ntar xf {file('archive').name} --strip-components 1\n{loader} --list ./ottla")
    paths = re.findall(r"=> (\S+)", loaded)
    assert "/opt/old/libc.so.6" in paths and all(path.startswith("/opt/old/") for path in paths), loaded
    system.run(f"cd {HOME}\n./example.sh {loader} ./ottla", online=False)


def test_workflow(work: Path) -> None:
    """The script with which GitHub's runners try a release passes, as far as it needs neither Docker nor systemd."""
    for kinds, packages in (("archive package", users.TOOLS), ("wheel", users.PYTHON), ("npm", users.NODE)):
        files = [file(kind) for kind in kinds.split()]
        system = users.bare(DEBIANS["12"], work / kinds.split()[0], packages, *files)
        system.put(ROOT / ".github" / "try-release", f"{HOME}/.github")
        system.put(users.EXAMPLES, f"{HOME}/scripts/packaging/examples")
        if packages is users.TOOLS:
            users.install(system, "apt-get install adduser ca-certificates")
        script = f'cd {HOME}\nsudo() {{ "$@"; }}\nexport -f sudo\n.github/try-release ottla*'
        said = system.run(script, online=packages is not users.TOOLS)
        assert all(f"{tried.name} works" in said for tried in files), said


@pytest.mark.parametrize(("use", "suite"), [
    pytest.param(use, suite, marks=pytest.mark.case_name(f"{use.__name__}-{number}"))
    for number, suite in DEBIANS.items() for use in (users.archive, users.package, users.wheel, users.npm)
])
def test_as_user(use: Callable[[str, Path, Path], None], suite: str, work: Path) -> None:
    debian.base(suite)  # without root the case stops here, before a release is made for it
    use(suite, work, file(use.__name__))


def old_libraries() -> list[Path]:
    """The libraries of the oldest glibc, and libgcc_s, from conda-forge: Debian's mirrors have dropped Debian 10."""
    if not shutil.which("micromamba"):
        raise Unavailable(f"micromamba, which fetches glibc {OLDEST_GLIBC}, is not installed")
    sysroot = f"sysroot_linux-{'aarch64' if users.is_arm() else '64'}={OLDEST_GLIBC}"
    with toolchain.entry("glibc", extra=sysroot) as (entry, fresh):
        if fresh:
            shutil.rmtree(entry / "prefix", ignore_errors=True)
            toolchain.run(["micromamba", "create", "--yes", "--prefix", entry / "prefix", "--override-channels",
                           "--channel", "conda-forge", sysroot, "libgcc"], entry)
    return [*entry.glob("prefix/*/sysroot/lib64/*.so*"), entry / "prefix" / "lib" / "libgcc_s.so.1"]


@cache
def release() -> Path:
    """The folder of the release under test."""
    if named := os.environ.get("OTTLA_RELEASE"):
        assert (Path(named) / "SHA256SUMS").exists(), f"OTTLA_RELEASE: {named} is no folder of scripts/release"
        return Path(named)
    output = Path(os.environ["OTTLA_WORK"]) / "release"
    made = make_release(Path(os.environ["OTTLA_BIN"]), output)
    assert made.returncode == 0, made.stderr
    return output


def make_release(program: Path, output: Path) -> subprocess.CompletedProcess[str]:
    # To compress the program with xz would take longer than all the rest.
    env = {**os.environ, "DPKG_DEB_COMPRESSOR_TYPE": "none"}
    return subprocess.run([ROOT / "scripts" / "release", "--no-image", "--binary", program, "--output", output],
                          env=env, capture_output=True, text=True)


def file(kind: str) -> Path:
    """The one file of this kind in the release."""
    found = [name for name in names(release()) if re.fullmatch(FILES[kind], name)]
    assert len(found) == 1, f"{release()} must have one {kind}, that of this platform, and has {found}"
    return release() / found[0]


def names(place: Path) -> list[str]:
    return sorted(path.name for path in place.iterdir())


def unpack(packed: Path) -> dict[str, bytes]:
    """The files in an archive or a package, by their names."""
    if packed.suffix == ".whl":
        with zipfile.ZipFile(packed) as wheel:
            return {name: wheel.read(name) for name in wheel.namelist()}
    is_deb = packed.suffix == ".deb"
    data = subprocess.check_output(["dpkg-deb", "--fsys-tarfile", packed]) if is_deb else packed.read_bytes()
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        return {member.name: opened.read() for member in tar if (opened := tar.extractfile(member))}
