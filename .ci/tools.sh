# shellcheck shell=bash
# Shared by the scripts of this folder: how they get their tools.

PATH=$PATH:/usr/sbin

# Reports a check that cannot run. With CI=true, that is a failure.
skipped() {
    if [ "${CI:-}" = true ]; then
        echo "FAILED: $*" >&2
        exit 1
    fi
    echo "SKIPPED: $*"
}

# Installs Debian packages, but only as root and with CI=true: other machines must not change.
install_packages() {
    [ "${CI:-}" = true ] && [ "$(id -u)" = 0 ] || return 1
    # Scripts run at the same time, and apt does not wait for its lock.
    local lock=(flock /var/lib/apt)
    "${lock[@]}" timeout 60 apt-get update -qq || true
    DEBIAN_FRONTEND=noninteractive "${lock[@]}" timeout 300 \
        apt-get install -qq --no-install-recommends "$@" >/dev/null
}

# has PROGRAM PACKAGE...: succeeds if the program is there, or comes with these Debian packages.
has() {
    command -v "$1" >/dev/null || { install_packages "${@:2}" && command -v "$1" >/dev/null; } || {
        skipped "$1 is missing (Debian: ${*:2})"
        return 1
    }
}

# Succeeds if tests may mount a tmpfs, and make namespaces.
has_root() {
    if [ "$(id -u)" != 0 ] || ! unshare --mount --pid --fork --mount-proc mount -t tmpfs tmpfs /tmp 2>/dev/null; then
        skipped "the tests that mount a tmpfs or make namespaces, because they need root on Linux"
        return 1
    fi
}

# Makes `cargo test` run the slow tests too. They need optimized nodes, which take a third of the CPU time. Debug
# assertions stay on.
use_full_tests() {
    # The profile `test` inherits these. Clippy uses `dev`, and so reuses the C libraries that the tests have built.
    export CARGO_PROFILE_DEV_OPT_LEVEL=s CARGO_PROFILE_DEV_LTO=off CARGO_PROFILE_DEV_CODEGEN_UNITS=2
    export CARGO_PROFILE_DEV_INCREMENTAL=false
    export RUSTFLAGS="${RUSTFLAGS:-} --cfg full_tests"
}

# The same for the tests that need root, if this machine can run them.
use_root_tests() {
    if has_root; then export RUSTFLAGS="${RUSTFLAGS:-} --cfg root_tests"; fi
}

# Makes cargo build as .ci/run does.
use_gate_build() {
    use_full_tests
    use_root_tests
    export RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/rustc
}

# use_python REQUIREMENTS: installs this file of tests/system in target/venv, and puts its programs on the PATH.
use_python() {
    if python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' &&
        { python3 -c 'import ensurepip' 2>/dev/null || install_packages python3-venv; } &&
        python3 -m venv target/venv &&
        timeout 600 target/venv/bin/pip install --quiet --disable-pip-version-check -r "tests/system/$1"; then
        PATH=$PWD/target/venv/bin:$PATH
    else
        skipped "Python 3.11 or the libraries in tests/system/$1 cannot be installed"
        return 1
    fi
}

# use_npm FOLDER: installs the packages in the lock file of this folder, unless they are installed already.
use_npm() {
    if ! node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null; then
        skipped "Node 26 or newer is missing"
        return 1
    fi
    local installed=$1/node_modules/.package-lock.json
    if [ "$installed" -nt "$1/package-lock.json" ] && [ "$installed" -nt "$1/package.json" ]; then return; fi
    (cd "$1" && timeout 120 npm ci --silent --no-audit --no-fund --ignore-scripts) || {
        skipped "the tools in $1/package.json cannot be installed from npm"
        return 1
    }
}

# Succeeds if cargo-deny is there, or comes from conda-forge.
has_cargo_deny() {
    local prefix=$PWD/target/cargo-deny
    PATH=$PATH:$prefix/bin
    if ! command -v cargo-deny >/dev/null && command -v micromamba >/dev/null; then
        timeout 180 micromamba create --quiet --yes --prefix "$prefix" -c conda-forge cargo-deny || true
    fi
    command -v cargo-deny >/dev/null || {
        skipped "cargo-deny is missing (cargo install cargo-deny --locked, or conda-forge)"
        return 1
    }
}
