"""scripts/test, scripts/build-commit and lib.sh in small repositories, with stubs for the slow steps."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

SCRIPTS = Path(__file__).resolve().parents[2] / "scripts"
STUBS = """
need_build_tools() { :; }
need_client_tools() { :; }
need_suite_tools() { say "installs $*"; }
cargo() {
  say "cargo $* seed=${OTTLA_SEED:-} rocksdb=${ROCKSDB_LIB_DIR:-}"
  [[ $* != *--list ]] || echo "cluster_seeds_hold: test"
  mkdir -p "$CARGO_TARGET_DIR/release"
  case $1 in
    build) cp source "$CARGO_TARGET_DIR/release/ottla" ;;
    optimised-test) echo "test build" >"$CARGO_TARGET_DIR/release/ottla-test-build" ;;
    test) echo "test result: ok. 2 passed; 0 failed; 1 ignored; 0 measured; 7 filtered out"; eval "${IN_TEST:-}" ;;
  esac
}
"""
COMPILE_OPENSSL = "mkdir -p $CARGO_TARGET_DIR/release/build/openssl-sys-0/out/openssl-build"
FILES = {
    "scripts/check": '#!/usr/bin/env bash\nsource scripts/lib.sh\n'
                     'say "scripts/check $* seeds=$OTTLA_TEST_SEED,$OTTLA_SAMPLE_SEED,$PROPTEST_RNG_SEED"\n'
                     'eval "$IN_CHECK"\n',
    "scripts/lint": "#!/bin/sh\n",
    "compat-tests/run.py": "import os, sys\n"
                           "print('chromium' if '--list-tools' in sys.argv else ' '.join(sys.argv))\n"
                           "if binary := os.environ.get('OTTLA_BIN'): print('against', open(binary).read())\n",
    "src/storage/Cargo.toml": "",
    "src/console/Cargo.toml": "",
    "Cargo.lock": 'name = "librocksdb-sys"\nversion = "1+2"\n',
    "source": "committed",
}


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    clone = tmp_path / "clone"
    for name, text in {**FILES, "scripts/lib.sh": (SCRIPTS / "lib.sh").read_text() + STUBS}.items():
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        (clone / name).write_text(text)
        (clone / name).chmod(0o755)
    for name in ("test", "build-commit"):
        shutil.copy(SCRIPTS / name, clone / "scripts")
    shell(clone, "git init -b main && git add . && git -c user.name=t -c user.email=t@localhost commit -m first")
    return clone


def shell(clone: Path, command: str, code: int = 0) -> str:
    env = {"PATH": os.environ["PATH"], "HOME": str(clone.parent)}
    done = subprocess.run(command, shell=True, cwd=clone, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, check=False)
    assert done.returncode == code, done.stdout
    return done.stdout


@pytest.mark.parametrize("run", ["plain", "extended"])
def test_short_runs_use_the_release_build_fixed_seeds_and_no_heavy_tools(clone: Path, run: str) -> None:
    output = shell(clone, f"scripts/test {'--extended' * (run == 'extended')}")
    assert f"--short --only {run}" in output and "against committed" in output
    assert not re.search(r"installs|optimised-test|quick-test|seeds?=\d", output)
    assert re.search(r"\nleft to scripts/test --.*\nall passed\ntotal: \d+ passed, 0 failed, \d+ skipped\n$", output)


def test_short_runs_repeat_nothing_and_leave_out_no_crate(clone: Path) -> None:
    plain, extended = (set(re.findall(r"(?m)^(?:cargo test|scripts/check) .*", shell(clone, f"scripts/test {option}")))
                       for option in ("", "--extended"))
    assert not plain & extended
    for words in ("ottla-storage --lib", "wire -- --skip operator::", "wire -- operator::"):
        assert any(words in command for command in plain), words
    for words in ("ottla-console --lib", "ottla --lib", "--test simulation", "scripts/check --lints"):
        assert any(words in command for command in extended), words


def test_plain_run_needs_no_clone(clone: Path) -> None:
    shutil.rmtree(clone / ".git")
    assert "all passed" in shell(clone, "scripts/test")


def test_totals_add_up_and_count_a_failed_step(clone: Path) -> None:
    output = shell(clone, "scripts/test")
    runs = output.count("cargo test")
    assert output.endswith(f"total: {2 * runs} passed, 0 failed, {runs} skipped\n")
    output = shell(clone, "IN_TEST=false scripts/test", 1)
    assert output.endswith("total: 2 passed, 1 failed, 1 skipped\n") and "all passed" not in output


def test_interrupted_run_counts_as_failed(clone: Path) -> None:
    output = shell(clone, "IN_TEST='kill $$; false' scripts/test 2>&1 | cat")
    assert re.search(r"(?m)^total: \d+ passed, 1 failed", output) and "all passed" not in output


def test_operator_tests_find_the_binary_in_a_relative_target_directory(clone: Path) -> None:
    output = shell(clone, "CARGO_TARGET_DIR=built IN_TEST='echo \"[${OTTLA_BIN:-}]\"' scripts/test --no-clients")
    assert f"[{clone}/built/release/ottla]" in output


def test_suites_run_on_a_test_build_beside_the_release_binary(clone: Path) -> None:
    assert "against committed" in shell(clone, "scripts/test --full kill")
    assert "against test build" in shell(clone, "scripts/test kill")
    assert (clone.parent / ".cache/ottla/target/release/ottla").read_text() == "committed"


@pytest.mark.parametrize("options", ["--extended --all", "--changed --full", "--extended kill"])
def test_conflicting_options_run_nothing(clone: Path, options: str) -> None:
    output = shell(clone, f"scripts/test {options}", 1)
    assert "cannot be combined" in output and "cargo" not in output


@pytest.mark.parametrize(("option", "code"), [("--extended", 0), ("--all", 1), ("--full", 1)])
def test_incomplete_run_never_says_all_passed(clone: Path, option: str, code: int) -> None:
    output = shell(clone, f"IN_CHECK='could_not_run go vet' scripts/test {option}", code)
    assert "could not run:\n  go vet" in output and "all passed" not in output


@pytest.mark.parametrize(("before", "chosen"), [
    pytest.param(":", "1", id="installed"),
    pytest.param("have_system_openssl() { false; }", "0", id="not_installed"),
    pytest.param("have() { false; }", "0", id="other_distribution"),
    pytest.param("OPENSSL_NO_VENDOR=0", "0", id="package"),
    pytest.param(COMPILE_OPENSSL, "0", id="compiled"),
    pytest.param(f"choose_openssl; {COMPILE_OPENSSL}", "0", id="compiled_later"),
])
def test_choice_of_openssl(clone: Path, before: str, chosen: str) -> None:
    on_debian = "source scripts/lib.sh; have() { :; }; have_system_openssl() { :; }"
    assert shell(clone, f"bash -c '{on_debian}; {before}; choose_openssl; printenv OPENSSL_NO_VENDOR'") == f"{chosen}\n"


def test_all_draws_a_seed_and_replays_it(clone: Path) -> None:
    seed, other = (re.findall(r"--seed (\d+)\ntotal: .*\n$", shell(clone, "IN_CHECK=false scripts/test --all", 1))[0]
                   for _ in range(2))
    assert seed != other
    output = shell(clone, f"scripts/test --all --seed {seed}")
    assert f"scripts/check --all seeds={seed},{seed},{seed}" in output and f"cluster_seeds_hold seed={seed}" in output
    assert "installs chromium" in output and "--short" not in output


def test_changed_selects_by_path(clone: Path) -> None:
    assert "nothing differs" in shell(clone, "scripts/test --changed", 1)
    output = shell(clone, "echo edited >source && touch new && scripts/test --changed")
    assert "scripts/check --changed" in output and f"--for {clone}/source --for {clone}/new" in output


def test_git_is_installed_only_for_a_clone_that_lacks_it(clone: Path) -> None:
    need_git = """bash -c 'source scripts/lib.sh; install_packages() { say "installs $*"; }; %s need_git'"""
    assert shell(clone, need_git % "") == ""
    assert shell(clone, need_git % "PATH=missing") == "installs git\n"
    shutil.rmtree(clone / ".git")
    assert shell(clone, need_git % "PATH=missing") == ""


def test_commit_is_built_once_and_separately(clone: Path) -> None:
    release = clone.parent / ".cache/ottla/target/release"
    rocksdb = release / "build/librocksdb-sys-0/out"
    rocksdb.mkdir(parents=True)
    (rocksdb / "librocksdb.a").touch()
    rocksdb.with_name("output").write_text("cargo:cargo_manifest_dir=/crates/librocksdb-sys-1+2\n")
    assert f"rocksdb={rocksdb}" in shell(clone, "echo edited >source && scripts/build-commit HEAD")
    assert Path(shell(clone, "scripts/build-commit HEAD").strip()).read_text() == "committed"
    assert not (release / "ottla").exists()
    assert "has no commit" in shell(clone, "scripts/build-commit 1234567", 1)


def test_clones_that_share_a_target_directory_run_their_own_code(tmp_path: Path) -> None:
    manifest = '[package]\nname = "ottla"\nedition = "2024"\nrust-version = "1.85"\n'
    for name in ("older", "newer"):
        (tmp_path / name / "src").mkdir(parents=True)
        (tmp_path / name / "src/main.rs").write_text(f'fn main() {{ print!("{name}") }}')
        (tmp_path / name / "Cargo.toml").write_text(manifest)
        (tmp_path / name / "scripts").mkdir()
        shutil.copy(SCRIPTS / "lib.sh", tmp_path / name / "scripts")

    def run(name: str) -> subprocess.CompletedProcess[str]:
        command = "source scripts/lib.sh && keep_rocksdb() { :; } && need_rust && cargo run --release --offline"
        env = {**os.environ, "CARGO_TARGET_DIR": str(tmp_path / "target"), "PWD": str(tmp_path / name)}
        return subprocess.run(["bash", "-c", command], cwd=tmp_path / name, env=env, capture_output=True, text=True,
                              check=True)

    assert [run(name).stdout for name in ("newer", "older", "newer")] == ["newer", "older", "newer"]
    (tmp_path / "link").symlink_to("newer")
    assert "Compiling" not in run("newer").stderr + run("link").stderr
