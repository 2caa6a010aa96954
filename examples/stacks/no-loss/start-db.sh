#!/bin/bash
# Starts PostgreSQL. If JACO has replaced its data, it first replays the log that the receivers have.
set -euo pipefail

# JACO describes the last replacement to every later container, so remember which one was handled.
handled=$PGDATA/jaco-data-id
if [ -n "${JACO_DATA_ID:-}" ] && [ "$JACO_DATA_ID" != "$(cat "$handled" 2>/dev/null)" ]; then
  echo "the data is from a $JACO_DATA_SOURCE as of $JACO_DATA_TIME; replaying the log"
  # PostgreSQL removes this file when the recovery is complete.
  touch "$PGDATA/recovery.signal"
  sync "$PGDATA"
  echo "$JACO_DATA_ID" >"$handled"
fi

settings=(
  -c 'restore_command=bash /fetch-wal.sh %f %p'
  # Clients must not read the old data during the replay.
  -c hot_standby=off
  # fetch-wal.sh relies on zeros after the end of the log.
  -c wal_recycle=off
  # A receiver that is away must be able to catch up, but must not fill the disk.
  -c wal_keep_size=256MB
  -c max_slot_wal_keep_size=4GB
  -c wal_sender_timeout=10s
)
# A failover always replays everything, even if RECOVER_TO is still set.
if [ -n "$RECOVER_TO" ] && [ "${JACO_DATA_SOURCE:-}" = restore ]; then
  settings+=(-c "recovery_target_time=$RECOVER_TO" -c recovery_target_action=promote)
fi

exec docker-entrypoint.sh postgres "${settings[@]}"
