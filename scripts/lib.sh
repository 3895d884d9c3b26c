# Shared by the scripts in this folder; sourced, never run.
#
# Invariants: everything built lies outside the clone; every build uses the release profile, because RocksDB alone takes
# minutes for each profile; messages go to stderr, so that a script's stdout is its result.
# shellcheck shell=bash

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/ottla
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$cache/target}
[[ $CARGO_TARGET_DIR = /* ]] || CARGO_TARGET_DIR=$root/$CARGO_TARGET_DIR
binary=$CARGO_TARGET_DIR/release/ottla
test_binary=$CARGO_TARGET_DIR/test-build/ottla

say() { printf '%s\n' "$*" >&2; }
die() { say "$*"; exit 1; }
have() { command -v "$1" >/dev/null 2>&1; }
sha256() { if have sha256sum; then sha256sum "$@"; else shasum -a 256 "$@"; fi; }

# Runs a step under a heading and says how long it took.
step() {
  local what=$1 began=$SECONDS
  shift
  say "== $what"
  "$@" || die "== $what: failed after $((SECONDS - began)) s"
  say "== $what: $((SECONDS - began)) s"
}

# Reports a check that this machine cannot run. scripts/test lists these at the end, and fails for them when it is strict.
could_not_run() {
  say "could not run: $*"
  [ -z "${OTTLA_NOT_RUN:-}" ] || printf '%s\n' "$*" >>"$OTTLA_NOT_RUN"
}

# Runs a command that prints the results of Rust tests, and adds them to the totals of scripts/test.
count_tests() {
  "$@" | while IFS= read -r line; do
    printf '%s\n' "$line"
    [[ $line =~ ^test\ result:.*\ ([0-9]+)\ passed\;\ ([0-9]+)\ failed\;\ ([0-9]+)\ ignored ]] || continue
    printf '%s\n' "${BASH_REMATCH[*]:1}" >>"${OTTLA_TOTALS:-/dev/null}"
  done
}

# Prints the files that differ from where this branch left main, whether committed, staged or new.
changed_files() {
  local base
  need_git
  base=$(git -C "$root" merge-base HEAD main 2>/dev/null || git -C "$root" merge-base HEAD origin/main 2>/dev/null) ||
    die "cannot find the merge base with main: fetch main with its history"
  git -C "$root" diff --name-only --no-renames "$base"
  git -C "$root" ls-files --others --exclude-standard
}

# True when bindgen, which generates the bindings to RocksDB, will find libclang and the headers that belong to it.
# libclang-cpp is another library.
have_libclang() {
  [ -z "${LIBCLANG_PATH:-}" ] || return 0
  find /usr/lib* /usr/local/lib* -maxdepth 3 -name 'libclang*.so*' 2>/dev/null | grep -Eq '/libclang(-[0-9.]+)?[.]so' || return 1
  have clang || find /usr/lib* /usr/local/lib* -path '*/clang/*/include/stddef.h' 2>/dev/null | grep -q .
}

# Installs the Debian packages that are named, as root or through sudo. Without apt it says what is missing.
install_packages() {
  [ $# -gt 0 ] || return 0
  have apt-get || die "please install the equivalents of these Debian packages, then run this again: $*"
  local as_root=()
  if [ "$(id -u)" != 0 ]; then
    have sudo || die "please install as root, then run this again: apt-get install $*"
    as_root=(sudo)
  fi
  say "installing: $*"
  "${as_root[@]}" apt-get update -qq >&2 || say "apt-get update failed; using the existing package lists"
  "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >&2
}

# A clone does not imply Git: it may have been copied, or mounted into a container.
need_git() {
  [ ! -e "$root/.git" ] || type -P git >/dev/null || install_packages git || die "Git could not be installed"
}

# What a build needs: a C++ compiler, make (jemalloc), Perl (OpenSSL), libclang, and Rust.
need_build_tools() {
  local missing=()
  if [ "$(uname -s)" = Darwin ]; then
    xcode-select -p >/dev/null 2>&1 || die "please install Apple's compilers, then run this again: xcode-select --install"
    need_rust
    return
  fi
  if ! have cc || ! have c++ || ! have make; then missing+=(build-essential); fi
  # The Perl that every Debian has lacks modules.
  perl -MFindBin -MIPC::Cmd -e '' 2>/dev/null || missing+=(perl)
  have pkg-config || missing+=(pkg-config)
  # It brings the libclang that is needed; libclang-dev would be another 240 MB.
  have_libclang || missing+=(clang)
  install_packages "${missing[@]}" || die "the build tools could not be installed"
  if may_use_system_openssl && ! have_system_openssl; then
    (install_packages libssl-dev) || say "OpenSSL will be compiled from source, which takes a few minutes"
  fi
  need_rust
}

# Only Debian's OpenSSL is tested; other distributions disable algorithms that Java accepts.
may_use_system_openssl() { [ -z "${OPENSSL_NO_VENDOR:-}" ] && have apt-get && ! have_bundled_openssl; }

have_bundled_openssl() { compgen -G "$CARGO_TARGET_DIR/release/build/openssl-sys-*/out/openssl-build" >/dev/null; }

have_system_openssl() { [ "$(pkg-config --variable=prefix 'openssl >= 3' 2>/dev/null)" = /usr ]; }

# Sets OPENSSL_NO_VENDOR: 1 links the distribution's OpenSSL, and 0 compiles the bundled one. Once the target directory
# has the bundled one, it stays in use, because each change recompiles most of Ottla. Otherwise the caller's value wins.
choose_openssl() {
  if have_bundled_openssl; then OPENSSL_NO_VENDOR=0; fi
  if may_use_system_openssl && have_system_openssl; then OPENSSL_NO_VENDOR=1; fi
  export OPENSSL_NO_VENDOR=${OPENSSL_NO_VENDOR:-0}
}

rust_version() { sed -n 's/^rust-version = "\(.*\)"/\1/p' "$root/Cargo.toml"; }

# Explains a missing or old Rust instead of installing one: a toolchain is the user's own business.
need_rust() {
  local wanted have_now
  wanted=$(rust_version)
  if ! have cargo && [ -x "$HOME/.cargo/bin/cargo" ]; then PATH=$HOME/.cargo/bin:$PATH; fi
  if ! have cargo || ! have rustc; then
    die "Rust $wanted or newer is required but was not found.
  Get it from https://rustup.rs (no root needed), or on Debian 13: apt-get install rustup && rustup default stable
  Then open a new shell and run this again."
  fi
  have_now=$(rustc --version | cut -d' ' -f2)
  if [ "$(printf '%s\n' "$wanted" "${have_now%%-*}" | sort -V | head -n 1)" != "$wanted" ]; then
    die "Rust $wanted or newer is required, found $have_now. With rustup: rustup update stable"
  fi
  choose_openssl
  keep_rocksdb
  claim_target_directory
}

# What most compatibility suites need beyond the build. A suite that lacks a tool reports that it could not run.
need_client_tools() {
  local missing=()
  have python3 || missing+=(python3)
  python3 -c 'import ensurepip, venv' 2>/dev/null || missing+=(python3-venv)
  have javac || missing+=(default-jdk-headless)
  have mvn || missing+=(maven)
  have node || missing+=(nodejs)
  have npm || missing+=(npm)
  have go || missing+=(golang-go)
  have openssl || missing+=(openssl)
  # The commands of the manual use these.
  have curl || missing+=(curl)
  have jq || missing+=(jq)
  have ip || [ -x /usr/sbin/ip ] || missing+=(iproute2)
  have mkfs.ext4 || [ -x /usr/sbin/mkfs.ext4 ] || missing+=(e2fsprogs)
  (install_packages "${missing[@]}") || say "not all client toolchains could be installed"
}

# Installs the extra tools that rows of compat-tests/catalog.py name.
need_suite_tools() {
  local missing=() tool
  for tool in "$@"; do
    case $tool in
      prometheus) need_prometheus || say "Prometheus could not be fetched" ;;
      # node-rdkafka compiles its librdkafka with the codecs whose headers it finds.
      compression-headers) [[ -e /usr/include/zlib.h && -e /usr/include/zstd.h ]] || missing+=(zlib1g-dev libzstd-dev) ;;
      qemu-user)
        { have qemu-aarch64 && [ -d /usr/aarch64-linux-gnu/lib ]; } || missing+=(qemu-user libgcc-s1-arm64-cross) ;;
      xfsprogs) have mkfs.xfs || missing+=(xfsprogs) ;;
      *) have "$tool" || missing+=("$tool") ;;
    esac
  done
  (install_packages "${missing[@]}") || say "could not install: ${missing[*]}"
}

# Unpacks Debian's Prometheus and promtool into the cache. To install the package would start a service.
need_prometheus() {
  local folder=$cache/tools/prometheus
  if [ -x "$folder/promtool" ] || { have prometheus && have promtool; }; then return 0; fi
  have apt-get || return 1
  mkdir -p "$folder/package/lists/partial"
  # With lists of its own, apt needs no root.
  local apt=(apt-get -qq -o "Dir::State::Lists=$folder/package/lists" -o "Dir::Cache=$folder/package")
  apt+=(-o "APT::Sandbox::User=$(id -un)")
  (
    cd "$folder/package" || exit 1
    "${apt[@]}" update || say "apt-get update failed; using the package lists fetched so far"
    # From Debian 13 on, promtool is a package of its own.
    "${apt[@]}" download prometheus && { "${apt[@]}" download promtool 2>/dev/null || true; } &&
      for package in ./*.deb; do dpkg-deb -x "$package" .; done &&
      mv usr/bin/prometheus usr/bin/promtool "$folder"
  ) >&2 || return 1
  rm -rf "$folder/package"
}

# Lets a new clone use the RocksDB that an older one has built. Cargo goes by the dates of files, and in a new clone all are
# new. An old date hides no change: the version of the crate contains the checksum of its files.
keep_rocksdb() {
  local crate=$root/scripts/rocksdb sum
  sum=$(cat "$crate/lib.rs" "$crate/c++" | sha256 - | head -c 8)
  if grep -q "^version = \".*+$sum\"" "$crate/Cargo.toml"; then
    touch -t 200001010000 "$crate"/* || say "RocksDB will be recompiled, because $crate is not writable"
  else
    say "$crate has changed: give it a version that ends with +$sum"
  fi
}

# Makes Cargo recompile the crates of this repository if another clone used the target directory last. Cargo compares
# only the dates of files, so it would otherwise reuse crates that it compiled from the other clone's sources.
# If the directory is not writable, a build reports that, and a script that builds nothing need not fail.
claim_target_directory() {
  local record=$CARGO_TARGET_DIR/last-clone
  if [ -f "$record" ] && [ ! "$(<"$record")" -ef "$root" ]; then
    say "Ottla's crates will be recompiled, because $(<"$record") was the last to use $CARGO_TARGET_DIR"
    rm -f "$CARGO_TARGET_DIR"/{,*/}{release,debug}/.fingerprint/{ottla,base2histogram}-*/dep-* || return 0
  fi
  { mkdir -p "$CARGO_TARGET_DIR" && printf '%s\n' "$root" >"$record"; } 2>/dev/null || true
}

# Builds the broker.
build() {
  [ -x "$binary" ] || say "first build: about 8 minutes on two fast cores, and up to 25 on slow ones"
  (cd "$root" && cargo build --release --locked --bin ottla) >&2
}

# Builds $test_binary: incrementally, with overflow checks and the sabotages. Some suites need the file name `ottla`.
build_for_tests() {
  (cd "$root" && cargo optimised-test --locked --no-run --test wire) >&2 &&
    mkdir -p "${test_binary%/*}" && ln -f "$binary-test-build" "$test_binary"
}
