# Dumps and loads PostgreSQL, with the account that the official image creates.
PGUSER=$(read_setting POSTGRES_USER PGUSER)
PGPASSWORD=$(read_setting POSTGRES_PASSWORD PGPASSWORD)
export PGUSER="${PGUSER:-postgres}" PGPASSWORD

# Runs SQL in a database, and stops at the first error.
run_sql() {
    psql --no-psqlrc --no-password --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 --dbname "$@"
}

# Without statistics, the first queries would be slow.
analyze() {
    run_sql template1 <<'SQL' | while IFS= read -r name; do
SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate;
SQL
        PGDATABASE=$name psql --no-psqlrc --no-password --quiet --command ANALYZE </dev/null
    done
}

dump() {
    pg_dumpall --no-password
}

load_cluster() {
    # The image and its initialization scripts have created what the dump is about to.
    run_sql template1 <<'SQL'
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname <> 'template1';
SELECT format('DROP DATABASE %I', datname) FROM pg_database WHERE NOT datistemplate \gexec
SELECT format('DROP OWNED BY %I', rolname), format('DROP ROLE %I', rolname) FROM pg_roles
    WHERE rolname !~ '^pg_' AND rolname <> current_user AND oid <> 10 \gexec
CREATE DATABASE postgres TEMPLATE template0;
SQL
    own=$(run_sql postgres --command 'SELECT quote_ident(current_user)' </dev/null)

    # Roles come before the first database. Later lines may be data, and pass unchanged.
    {
        while IFS= read -r line; do
            case $line in
                "DROP DATABASE template1;") ;;
                "CREATE ROLE $own;" | "DROP ROLE "* | "DROP DATABASE "*) continue ;;
            esac
            printf '%s\n' "$line"
            case $line in '\connect '*) break ;; esac
        done
        cat
    } | run_sql postgres
    analyze
}

load_database() {
    {
        while IFS= read -r line; do
            case $line in "CREATE DATABASE "*) break ;; esac
            printf '%s\n' "$line"
        done
        name=${line#CREATE DATABASE }
        printf 'DROP DATABASE IF EXISTS %s;\n%s\n' "${name%% WITH *}" "$line"
        cat
    } | run_sql template1
    analyze
}

load_archive() {
    pg_restore --no-password --dbname template1 --create --clean --if-exists --exit-on-error
    # It stops reading after the last data that it needs.
    cat >/dev/null
    analyze
}
