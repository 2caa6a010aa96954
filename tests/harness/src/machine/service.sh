#!/bin/sh
# Runs the script NAME.command in the background: service.sh start|stop|restart|pid|SIGNAL NAME
set -eu
cd "$(dirname "$0")"
name=$2

# Prints the start time of a live process. It tells ours from a later one with the same ID.
print_start() {
    sed 's/.*) //' "/proc/$1/stat" 2>/dev/null | awk '$1 != "Z" { print $20 }'
}

is_running() {
    [ -s "$name.pid" ] && read -r pid started <"$name.pid" &&
        [ -n "$started" ] && [ "$(print_start "$pid")" = "$started" ]
}

start() {
    if is_running; then return; fi
    setsid sh "$name.command" >>"$name.log" 2>&1 </dev/null &
    echo "$! $(print_start $!)" >"$name.pid"
}

end() {
    if is_running; then kill -s "$1" "$pid"; fi
    for _ in $(seq 900); do
        is_running || return 0
        sleep 0.1
    done
    echo "$name has not ended 90 seconds after SIG$1" >&2
    exit 1
}

case $1 in
    start) start ;;
    stop) end TERM ;;
    restart) end TERM && start ;;
    pid) if is_running; then echo "$pid"; fi ;;
    KILL) end KILL ;;
    *) if is_running; then kill -s "$1" "$pid"; fi ;;
esac
