"""A job that creates the shop's topics, and registers a schema."""

import sys
import urllib.request

from confluent_kafka.admin import AdminClient, NewTopic

broker, registry = sys.argv[1:]
admin = AdminClient({"bootstrap.servers": broker})
topics = [NewTopic("orders", 2), NewTopic("invoices", 3, replication_factor=2)]
for creation in admin.create_topics(topics).values():
    creation.result()
body, headers = b'{"schema": "\\"int\\""}', {"Content-Type": "application/json"}
urllib.request.urlopen(urllib.request.Request(f"{registry}/subjects/total/versions", body, headers))
