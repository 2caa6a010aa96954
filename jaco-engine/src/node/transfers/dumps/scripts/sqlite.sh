# Dumps a volume with SQLite databases as a tar archive, in which each of them is of one instant.
tool=$(find_program sqlite3 python3)

# Copies a database to $stage/.snapshot. Without one transaction, every write would restart that.
take_snapshot() {
    case $tool in
        */sqlite3)
            "$tool" -bail "$1" '.timeout 30000' 'BEGIN; SELECT count(*) FROM sqlite_master;' \
                '.backup .jaco-dump/.snapshot'
            ;;
        *)
            "$tool" -c 'import sqlite3, sys
copy = sqlite3.connect(".jaco-dump/.snapshot")
sqlite3.connect(sys.argv[1], timeout=30).backup(copy)
copy.close()' "$1"
            ;;
    esac </dev/null >/dev/null
}

# A database consists of whole pages, so few other files need to be opened.
list_databases() {
    cd "$stage"
    find . -type f -exec stat -c '%s %n' {} + | while IFS= read -r line; do
        size=${line%% *}
        path=${line#* }
        case $size in '' | 0 | *[!0-9]*) continue ;; esac
        if [ $((size % 512)) = 0 ] && head -c 15 "$path" | grep -q '^SQLite format 3'; then
            printf '%s\n' "$path"
        fi
    done
}

dump() {
    stage_volume "$1"
    databases=$(list_databases)
    [ -n "$databases" ] || fail "$1 has no SQLite database"

    printf '%s\n' "$databases" | while IFS= read -r path; do
        rm -f "$stage/$path" "$stage/$path-wal" "$stage/$path-shm" "$stage/$path-journal"
        take_snapshot "$path"
        copy_owner "$path" "$stage/.snapshot"
        mv "$stage/.snapshot" "$stage/$path"
    done
    pack_stage
}
