# Sourced by .ci/run and .ci/release, which need Debian and micromamba.
# A skipped test is a failure (tests/support/reporting.py).
# shellcheck shell=bash
set -euo pipefail
cd "$(dirname "$0")/.."
exec </dev/null
export CI=true
unset PYTHONDONTWRITEBYTECODE # cached bytecode speeds up the many subprocesses
unset PYTHONUNBUFFERED        # it would hide a missing flush, which users would meet

# What the stages of .ci/run need. Those of .ci/release add to it.
base_packages=(apprise binutils busybox-static ca-certificates cron curl e2fsprogs gcc git iproute2 libc6-dev make man-db mandoc mount openssh-client openssh-server openssl passwd procps python3 python3-venv redis-server redis-tools sudo systemd util-linux)

make_stage() {
    case $1 in
    lint) make --no-print-directory lint ;;
    *) make --no-print-directory test STAGE="$1" ;;
    esac
}

# Installs those of the Debian packages that are missing.
install_packages() {
    local package missing=() policy=/usr/sbin/policy-rc.d
    for package in "$@"; do
        [ "$(dpkg-query -W -f '${Status}' "$package" 2>/dev/null)" = "install ok installed" ] || missing+=("$package")
    done
    [ "${#missing[@]}" -gt 0 ] || return 0
    if [ "$(id -u)" -ne 0 ]; then
        echo "$0: not root, so these packages cannot be installed: ${missing[*]}" >&2
        exit 1
    fi
    # Installed packages must not start services: the tests start their own servers.
    if [ ! -e "$policy" ]; then
        trap 'rm -f /usr/sbin/policy-rc.d' EXIT
        printf '#!/bin/sh\nexit 101\n' >"$policy"
        chmod +x "$policy"
    fi
    export DEBIAN_FRONTEND=noninteractive
    apt-get update -q
    apt-get install -q -y --no-install-recommends "${missing[@]}"
}

install_base() {
    install_packages "${base_packages[@]}"
    .ci/servers
}
