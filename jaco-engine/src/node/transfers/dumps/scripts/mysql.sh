# Dumps and loads MariaDB and MySQL, with the accounts that the official images create.
client=$(find_program mariadb mysql)
user=root
MYSQL_PWD=$(read_setting MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
export MYSQL_PWD

query() {
    "$client" --user "$user" --batch --raw --skip-column-names --execute "$1" </dev/null
}

# With a random password for root, only the application's account is known.
if ! refusal=$(query 'DO 0' 2>&1); then
    user=$(read_setting MARIADB_USER MYSQL_USER)
    MYSQL_PWD=$(read_setting MARIADB_PASSWORD MYSQL_PASSWORD)
    [ -n "$user" ] || fail "$refusal"
fi

# Names may contain spaces and stars.
IFS='
'
set -f

dump() {
    dumper=$(find_program mariadb-dump mysqldump)
    databases=$(query "SELECT schema_name FROM information_schema.schemata WHERE schema_name
        NOT IN ('information_schema', 'performance_schema', 'mysql', 'sys') ORDER BY 1")
    [ -n "$databases" ] || fail "the server has no database"

    if "$dumper" --help | grep -q set-gtid-purged; then set -- --set-gtid-purged=OFF; fi
    "$dumper" --user "$user" "$@" --single-transaction --routines --events --hex-blob \
        --no-tablespaces --add-drop-database --databases $databases
    if [ "$user" = root ]; then dump_accounts; fi
}

# Leaves out the accounts that belong to the image: their passwords are in the new volume's files.
dump_accounts() {
    # Only the roles of MariaDB have no host.
    roles=$(query "SELECT quote(user) FROM mysql.user WHERE host = '' AND user <> 'PUBLIC'")
    accounts=$(query "SELECT concat(quote(user), '@', quote(host)) FROM mysql.user WHERE host <> ''
        AND user NOT IN ('', 'root', 'healthcheck', 'mysql', 'mariadb.sys', 'debian-sys-maint')
        AND user NOT LIKE 'mysql.%'")

    for role in $roles; do
        printf 'CREATE ROLE IF NOT EXISTS %s;\n' "$role"
    done
    for account in $accounts; do
        printf 'CREATE USER IF NOT EXISTS %s;\n' "$account"
    done
    for grantee in $roles $accounts; do
        grants=$(query "SHOW GRANTS FOR $grantee")
        printf '%s;\n' $grants
    done
    for account in $accounts; do
        creation=$(query "/*!80017 SET print_identified_with_as_hex = ON */; SHOW CREATE USER $account")
        printf 'ALTER %s;\n' "${creation#CREATE }"
    done
}

# The argument is the database of a dump that selects none.
load() {
    if [ -n "$1" ]; then query "CREATE DATABASE IF NOT EXISTS \`$1\`"; fi
    "$client" --user "$user" ${1:+"--database=$1"}
}
