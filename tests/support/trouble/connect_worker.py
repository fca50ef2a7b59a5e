"""Imitates the start of Kafka Connect, whose API and tasks are each not ready at first."""

import json
import os
import signal
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

from confluent_kafka import Producer


class Api(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        server = self.server
        if self.path == "/connectors":
            self.respond(server.names if server.is_ready else {"error_code": 404})
            server.is_ready = True
        else:
            self.respond({"connector": {"state": "RUNNING"}, "tasks": server.tasks})
            server.tasks = [{"state": "FAILED", "trace": "No such table\n at Task.start"}]

    def do_POST(self) -> None:
        self.server.names = ["out box"] * self.server.is_ready
        self.respond({})

    def respond(self, document: object) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())


class Worker(HTTPServer):
    def __init__(self) -> None:
        self.is_ready, self.names, self.tasks = False, [], []
        self._producer = Producer({"bootstrap.servers": "kafka:9092"})
        self._producer.produce(os.environ["OFFSET_STORAGE_TOPIC"], os.urandom(4).hex())
        self._producer.flush()
        super().__init__(("", 8083), Api)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    Worker().serve_forever()
