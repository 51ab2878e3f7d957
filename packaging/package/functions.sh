# Functions shared by the Debian and RPM scripts. The build copies them into each script.
# shellcheck shell=sh

has_systemd() {
    [ -d /run/systemd/system ]
}

is_configured() {
    [ -e /etc/leader/leader.toml ]
}

# Like systemctl, but obeys Debian's policy-rc.d.
control_units() {
    if command -v deb-systemd-invoke >/dev/null; then
        deb-systemd-invoke "$@"
    else
        systemctl "$@"
    fi
}

reload_systemd() {
    ! has_systemd || systemctl daemon-reload || true
}

create_user() {
    getent group leader >/dev/null || groupadd --system leader
    getent passwd leader >/dev/null || useradd --system --gid leader --home-dir /var/lib/leader --no-create-home \
        --shell /usr/sbin/nologin --comment "leader election" leader
}

is_packaged_process() {
    grep -qs /usr/lib/leader/bin/ "/proc/$1/cmdline"
}

# Print the process ID from the agent's lock file, for machines without systemd.
agent_pid() {
    pid=$(cat /run/leader/lock 2>/dev/null) && is_packaged_process "$pid" && echo "$pid"
}

# A running agent re-executes itself from the new files and keeps its leadership.
reload_agent() {
    if has_systemd; then
        systemctl --quiet is-active leader.service || return 0
        systemctl start leader-scan.socket || true # a reload does not start the units in Wants=
        control_units reload leader.service ||
            echo "leader: the agent still runs the previous version; fix the errors from 'leader config check', then: systemctl reload leader" >&2
    elif pid=$(agent_pid); then
        kill -HUP "$pid"
    fi
}

# Removal stops the units but leaves them enabled, so that reinstalling restores them.
start_services() {
    has_systemd || return 0
    for link in leader-redis.service leader.service /etc/systemd/system/*.wants/leader-contend@*.service; do
        unit=${link##*/}
        case $unit in *'*'*) continue ;; esac
        ! systemctl --quiet is-active "$unit" || continue
        if systemctl --quiet is-enabled "$unit"; then
            control_units start "$unit" || echo "leader: $unit did not start; see: journalctl -u $unit" >&2
        elif [ "$unit" = leader.service ]; then
            echo "leader: the agent is configured but not enabled; to start it, run: leader setup" >&2
        fi
    done
}

finish_installation() {
    reload_systemd
    reload_agent
    if is_configured; then
        start_services
    else
        echo "leader: to begin, see: leader setup --help"
    fi
}

# Also needed before a change of version, because an older package may not have these units.
stop_scanner() {
    ! has_systemd || systemctl stop 'leader-scan*' || true
}

stop_services() {
    if has_systemd; then
        systemctl stop 'leader-contend@*.service' || true
        control_units stop leader.service leader-redis.service || true
    elif pid=$(agent_pid); then
        kill "$pid"
        while is_packaged_process "$pid"; do sleep 0.1; done
    fi
}

# Print only file names, because command lines can contain secrets.
warn_about_crontabs() {
    guard='\<leader(-once|["'\'']?[[:space:]]+(is-leader|once|run|fence))\>'
    crontabs=$(grep -RlsE -D skip "^[[:space:]]*[^#[:space:]].*$guard|^[[:space:]]*$guard" \
        /etc/crontab /etc/anacrontab /etc/cron.* /var/spool/cron) || true
    [ -n "$crontabs" ] || return 0
    echo "leader: warning: guarded jobs in these files will not run on this machine until you remove the guards or reinstall leader:" >&2
    printf '%s\n' "$crontabs" | sort | sed 's/^/  /' >&2
}
