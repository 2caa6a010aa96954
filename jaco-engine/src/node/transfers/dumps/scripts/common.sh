# The functions that all scripts share. They must work in dash, bash and BusyBox.
set -eu

fail() {
    echo "$1" >&2
    exit 1
}

# Prints the first of these variables that is set, itself or in the file that NAME_FILE names.
read_setting() {
    for name; do
        eval "value=\${$name:-} file=\${${name}_FILE:-}"
        if [ -z "$value" ] && [ -n "$file" ]; then value=$(cat "$file"); fi
        if [ -n "$value" ]; then break; fi
    done
    printf %s "$value"
}

# Prints the path of the first of these programs that the container has.
find_program() {
    for program; do
        if command -v "$program"; then return; fi
    done
    fail "the container has none of these programs: $*"
}

# Gives the second file the owner and the mode of the first.
copy_owner() {
    [ "$(stat -c %u:%g "$1")" = "$(stat -c %u:%g "$2")" ] || chown "$(stat -c %u:%g "$1")" "$2"
    chmod "$(stat -c %a "$1")" "$2"
}

# Enters the directory of a volume, and fills $stage with hard links to all its files. The caller
# replaces those of the database. The others belong into the dump too, which replaces the volume.
stage_volume() {
    [ -n "$1" ] || fail "the service mounts only a part of the volume"
    cd "$1"
    stage=$PWD/.jaco-dump
    rm -rf "$stage"
    trap 'rm -rf "$stage"' EXIT
    mkdir "$stage"

    # A journal may vanish meanwhile.
    errors=$(LC_ALL=C find . -mindepth 1 -maxdepth 1 ! -name .jaco-dump ! -name lost+found \
        -exec sh -c 'cp -al "$@" "$0"' "$stage" {} + 2>&1 | grep -v 'No such file') || true
    [ -z "$errors" ] || fail "$errors"
    copy_owner . "$stage"
}

# Prints $stage as a tar archive. With status 1, GNU tar only says that a log file has grown.
pack_stage() {
    tar -C "$stage" -cf - . || { [ $? = 1 ] && tar --version 2>&1 | grep -q GNU; }
}
