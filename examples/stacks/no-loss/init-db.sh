#!/bin/bash
# Runs last when the database is created. An earlier script would wait for receivers that cannot connect yet.
echo 'host replication all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
echo "synchronous_standby_names = 'ANY 2 (*)'" >>"$PGDATA/postgresql.conf"
