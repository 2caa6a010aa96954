#!/bin/sh
# Tells systemd about installed and removed files. Packages and install.sh call it. It never fails: a daemon that does not
# start is no reason to leave a package half installed.
#
#   service installed          reads the units again, and restarts the daemon if it runs
#   service installed start    the same, and starts it if it does not run
#   service removing           stops the daemon; called while its files still exist
#   service removing disable   the same, and it no longer starts at boot
#   service member             changes nothing, and fails if this host has no data of a node

unit=jaco.service
bin=$(cd "$(dirname "$0")/../../bin" && pwd)
# In seconds. A node waits for its cluster before it is ready, and goes on with that after this time.
restart_timeout=90

say() {
    echo "jaco: $*"
}

property() {
    systemctl show --property="$1" --value "$2"
}

# Tells if the host has the data of a node. The unit may name another configuration, and that another directory.
is_member() {
    config=$(property ExecStart "$unit" 2>/dev/null | sed -n 's/.* --config[= ]\([^ ]*\).*/\1/p')
    if [ -z "$config" ]; then
        config=$(property Environment "$unit" 2>/dev/null | sed -n 's/.*JACO_CONFIG=\([^ "]*\).*/\1/p')
    fi
    data=$(sed -n "s/^data_dir:[ \"']*\([^ \"']*\).*/\1/p" "${config:-/etc/jaco/jacod.yaml}" 2>/dev/null)
    [ -e "${data:-/var/lib/jaco}/node/member.json" ]
}

runs() {
    case $(systemctl is-active "$unit") in
    active | activating | reloading) return 0 ;;
    *) return 1 ;;
    esac
}

# Prints the program that a unit starts, if that is not the installed one. Earlier instructions installed a unit by hand, as
# jaco.service or jacod.service. Such a file hides the new one.
other_program() {
    started=$(property ExecStart "$1")
    case $started in
    '' | *"path=$bin/jacod "*) return 1 ;;
    esac
    started=${started#*path=}
    echo "${started%% ;*}"
}

tell_of_other_unit() {
    for name in "$unit" jacod.service; do
        program=$(other_program "$name") || continue
        file=$(property FragmentPath "$name")
        script=${program%/bin/jacod}/lib/jaco/install.sh
        config=$(property ExecStart "$name" | sed -n 's/.* --config[= ]\([^ ]*\).*/\1/p')
        say "$file is in use, which starts $program. To use $bin/jacod instead:"
        [ -z "$config" ] || say "  sudo cp $config /etc/jaco/jacod.yaml"
        if [ -x "$script" ]; then
            say "  sudo $script --uninstall"
        else
            say "  sudo systemctl disable --now ${file##*/}"
            say "  sudo rm $file $program ${program%d}"
            say "  sudo systemctl daemon-reload"
        fi
        say "  sudo systemctl enable --now $unit"
        return 0
    done
    return 1
}

# Debian lets administrators forbid that packages restart services.
may_restart() {
    [ -x /usr/sbin/policy-rc.d ] || return 0
    /usr/sbin/policy-rc.d jaco restart
    [ $? -ne 101 ]
}

restart() {
    if ! may_restart; then
        say "policy-rc.d forbids a restart: 'sudo systemctl restart jaco' starts the new version"
        return
    fi
    timeout "$restart_timeout" systemctl restart "$unit"
    case $? in
    0) say "the daemon was restarted: $("$bin/jacod" --version)" ;;
    124) say "the daemon was restarted and is not ready yet: $(property StatusText "$unit")" ;;
    *) say "the daemon does not start; 'journalctl --unit jaco' tells why. systemd tries again every two seconds" ;;
    esac
}

if [ "${1:-}" = member ]; then
    is_member
    exit
fi
[ -d /run/systemd/system ] || exit 0
case "${1:-}" in
installed)
    systemctl daemon-reload
    if tell_of_other_unit; then exit 0; fi
    if [ "${2:-}" = start ] || runs; then
        restart
    elif is_member; then
        say "the daemon does not run: 'sudo systemctl enable --now jaco' starts it"
    fi
    ;;
removing)
    if other_program "$unit" >/dev/null; then exit 0; fi
    if runs; then
        systemctl stop "$unit"
        say "the daemon was stopped. Containers go on running, without names, routes and published ports"
    fi
    if [ "${2:-}" = disable ]; then systemctl --quiet disable "$unit"; fi
    ;;
esac
exit 0
