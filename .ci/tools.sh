# Shared by the scripts of this folder: how they get their tools.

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

# Creates a virtual environment for Python in a directory.
create_venv() {
    python3 -c 'import ensurepip' 2>/dev/null || install_packages python3-venv || return 1
    python3 -m venv "$1"
}
