#!/bin/bash
# Receives the database's write-ahead log, wherever the database runs.
shopt -s nullglob
cd /var/lib/postgresql/data || exit 1

# A host that loses power closes no connection.
server='connect_timeout=2 keepalives_idle=2 keepalives_interval=1 keepalives_count=3 tcp_user_timeout=5000'
[ -s slot ] || echo "receiver_$RANDOM$RANDOM" >slot
slot=$(<slot)

run_command() {
  psql "$server replication=true" -Atc "$1"
}

# Moves files out of the log, but keeps them for a person.
set_aside() {
  if [ $# -gt 0 ]; then mkdir -p abandoned && mv "$@" abandoned/; fi
}

# A recovery ends the database's timeline and begins another. This receiver may have more of the old
# one, which was never committed or was undone on purpose, and pg_receivewal would try to continue it.
follow_timeline() {
  local current history timeline position last file
  IFS='|' read -r _ current _ < <(run_command IDENTIFY_SYSTEM) || return 1
  if [ "$current" = 1 ]; then return; fi
  history=$(run_command "TIMELINE_HISTORY $current") || return 1

  while read -r timeline position _; do
    [ -n "$position" ] || continue
    last=$(printf '%08X%08X%08X' "$timeline" "0x${position%/*}" $((0x${position#*/} >> 24)))
    for file in "${last:0:8}"????????????????*; do
      if [[ ${file%.partial} > $last ]]; then set_aside "$file"; fi
    done
    if [ -e "$last" ]; then mv "$last" "$last.partial"; fi
  done <<<"${history#*|}"
}

prune() {
  while sleep 3600; do
    find . -type f -name '0*' ! -name '*.history' -mtime +"$KEEP_DAYS" -exec rm {} +
  done
}
prune &

while sleep 0.5; do
  follow_timeline 2>/dev/null || continue
  pg_receivewal -d "$server" --slot "$slot" --create-slot --if-not-exists || continue
  errors=$(pg_receivewal -d "$server" --slot "$slot" --directory . --synchronous --no-loop 2>&1)
  echo "$errors" >&2

  # It was away for so long that the database no longer has the log in between.
  if [[ $errors == *'has already been removed'* ]]; then
    set_aside 0*
    run_command "DROP_REPLICATION_SLOT $slot"
  fi
done
