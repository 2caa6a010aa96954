# Dumps the volume of Redis or Valkey as a tar archive, with a new snapshot in place of its files.
client=$(find_program redis-cli valkey-cli)
REDISCLI_AUTH=$(read_setting REDISCLI_AUTH REDIS_PASSWORD)
if [ -n "$REDISCLI_AUTH" ]; then export REDISCLI_AUTH; else unset REDISCLI_AUTH; fi

# Prints a setting of the server, or a default if the server does not tell it.
read_config() {
    value=$("$client" -p "$port" --raw CONFIG GET "$1" 2>/dev/null | sed -n 2p)
    printf %s "${value:-$2}"
}

dump() {
    port=$2
    stage_volume "$1"
    directory=$(read_config dir "$PWD")
    case $directory/ in
        "$(pwd -P)"/*) staged=$stage${directory#"$(pwd -P)"} ;;
        *) fail "the server keeps its data in $directory, not in $1" ;;
    esac

    snapshot=$staged/$(read_config dbfilename dump.rdb)
    log=$staged/$(read_config appendfilename appendonly.aof)
    logs=$staged/$(read_config appenddirname appendonlydir)
    has_log=$(read_config appendonly "$([ -e "$log" ] || [ -e "$logs" ] && echo yes)")
    rm -rf "$snapshot" "$log" "$logs"

    "$client" -p "$port" --rdb "$snapshot" >&2
    copy_owner "$directory" "$snapshot"
    chmod a-x "$snapshot"
    # A server with a log ignores the snapshot, but accepts one as the beginning of its log.
    if [ "$has_log" = yes ]; then ln "$snapshot" "$log"; fi
    pack_stage
}
