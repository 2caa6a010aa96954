"""Answers `POST /<number>` with 200 only after PostgreSQL has committed the number."""

import os
import signal
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

import psycopg2

if os.environ["VERSION"] == "broken":
    sys.exit("this version is broken on purpose")

with open("/run/secrets/password") as file:
    PASSWORD = file.read().strip()
connection = None


def insert(number):
    global connection
    if connection is None or connection.closed:
        connection = psycopg2.connect(
            host="db", user="postgres", password=PASSWORD,
            connect_timeout=4, tcp_user_timeout=4000, keepalives_idle=2, keepalives_interval=1,
        )
        connection.autocommit = True
    connection.cursor().execute("insert into writes values (%s)", [number])


class Handler(BaseHTTPRequestHandler):
    timeout = 2

    def do_POST(self):
        try:
            insert(int(self.path[1:]))
            status, body = 200, b"committed"
        except psycopg2.Error as error:
            status, body = 500, str(error).encode()
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
HTTPServer.request_queue_size = 128
HTTPServer(("", 8000), Handler).serve_forever()
