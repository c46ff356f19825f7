"""The web service of outages.py. `POST /NUMBER` succeeds once PostgreSQL has committed the number."""

import os
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg2


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond(200)

    def do_POST(self):
        database = {"host": os.environ["DB_HOST"], "port": os.environ["DB_PORT"], "user": "shop", "dbname": "postgres"}
        try:
            with closing(psycopg2.connect(**database)) as connection, connection.cursor() as cursor:
                cursor.execute("insert into ledger values (%s)", [int(self.path[1:])])
                connection.commit()
        except psycopg2.Error as error:
            print(error, flush=True)
            self.respond(500)
        else:
            self.respond(200)

    def respond(self, status):
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


ThreadingHTTPServer(("", int(os.environ["PORT"])), Handler).serve_forever()
