"""An API that stores orders and publishes them.

Arguments: a port, `outbox` or `dual-write`, and `serial` if the database is to generate the ids.
"""

import json
import os
import secrets
import sqlite3
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

from confluent_kafka import Producer

SCHEMA = """
create table if not exists orders (id text primary key, item, payments);
create table if not exists ids (id integer primary key autoincrement);
create table if not exists outbox (event);
"""


class Api(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        database = self.server.database
        with database:
            if self.path == "/orders":
                event = {"id": secrets.token_hex(), **json.loads(body), "state": "placed"}
                if "serial" in sys.argv:
                    event["id"] = str(database.execute("insert into ids values (null)").lastrowid)
                database.execute("insert into orders values (:id, :item, 0)", event)
            else:
                event = {"id": self.path.split("/")[2], "state": "paid"}
                update = "update orders set payments = payments + 1 where id = :id"
                if not database.execute(update, event).rowcount:
                    self.send_error(404)
                    return
            if sys.argv[2] == "outbox":
                database.execute("insert into outbox values (?)", [json.dumps(event)])
        if sys.argv[2] != "outbox":
            self.server.publish(json.dumps(event))
        self.send_response(201)
        self.end_headers()
        self.wfile.write(json.dumps(event).encode())


class Server(HTTPServer):
    def __init__(self) -> None:
        self.database = sqlite3.connect(os.environ["DATABASE_FILE"])
        self.database.executescript(SCHEMA)
        self._producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
        self._producer.list_topics("orders")
        super().__init__(("127.0.0.1", int(sys.argv[1])), Api)

    def publish(self, event: str) -> None:
        self._producer.produce("orders", event, on_delivery=lambda error, _: error and os._exit(1))
        self._producer.flush()

    def service_actions(self) -> None:
        for number, event in self.database.execute("select rowid, event from outbox").fetchall():
            self.publish(event)
            with self.database:
                self.database.execute("delete from outbox where rowid = ?", [number])


if __name__ == "__main__":
    Server().serve_forever(0.1)
