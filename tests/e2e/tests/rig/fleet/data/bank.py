"""Transfers money between accounts, and records each acknowledged transaction in Redis. With `audit`, checks them instead."""
import os, random, sys, time
import redis

ENGINE, ACCOUNTS = os.environ["ENGINE"], 20000
acknowledged = redis.Redis("redis", socket_timeout=5)


def connect():
    if ENGINE == "postgres":
        import psycopg2
        return psycopg2.connect(host="db", user="postgres", password="bank", connect_timeout=2)
    if ENGINE == "mariadb":
        import pymysql
        return pymysql.connect(host="db", user="root", database="bank", connect_timeout=2, read_timeout=20)
    import sqlite3
    db = sqlite3.connect("/data/bank", timeout=30)
    db.executescript("pragma journal_mode = wal; pragma wal_autocheckpoint = 5")
    return db


def transfer(db, sql):
    sql.execute("create table if not exists accounts (id int primary key, balance int, note varchar(200))")
    sql.execute("create table if not exists ledger (id bigint primary key, payer int, payee int)")
    sql.execute("select count(*) from accounts")
    if sql.fetchone()[0] == 0:
        sql.execute("insert into accounts values " + ",".join(f"({n}, 0, '{'x' * 200}')" for n in range(ACCOUNTS)))
    while True:
        number, payer, payee = random.getrandbits(62), random.randrange(ACCOUNTS), random.randrange(ACCOUNTS)
        sql.execute(f"update accounts set balance = balance - 1 where id = {payer}")
        sql.execute(f"insert into ledger values ({number}, {payer}, {payee})")
        sql.execute(f"update accounts set balance = balance + 1 where id = {payee}")
        db.commit()
        acknowledged.sadd("ledger", number)
        if ENGINE == "postgres" and number % 10 == 0:
            sql.execute("checkpoint")
        time.sleep(0.005)


if sys.argv[1:] == ["audit"]:
    expected, sql = {int(number) for number in acknowledged.smembers("ledger")}, connect().cursor()
    sql.execute("select id from ledger")
    lost = expected - {row[0] for row in sql.fetchall()}
    sql.execute(os.environ["INVARIANT"])
    print(-len(lost) or sql.fetchone()[0])
    sys.exit()
while True:
    try:
        db = connect()
        transfer(db, db.cursor())
    except Exception as error:
        db = print(error, flush=True)
        time.sleep(0.2)
