"""FastStream: one subscriber turns orders into invoices, and another consumes them."""

import asyncio
import json
import sys

from faststream import FastStream
from faststream.confluent import KafkaBroker

COUNT = 10

broker = KafkaBroker(sys.argv[1])
app = FastStream(broker)
billed = []


@broker.subscriber("orders", group_id="billing", auto_offset_reset="earliest")
@broker.publisher("invoices")
async def bill(order: dict) -> dict:
    return {"to_pay": order["price"] * 2}


@broker.subscriber("invoices", group_id="mail", auto_offset_reset="earliest")
async def mail(invoice: dict) -> None:
    billed.append(invoice["to_pay"])
    if len(billed) == COUNT:
        app.exit()


@app.after_startup
async def order() -> None:
    for price in range(COUNT):
        await broker.publish({"price": price}, "orders")


asyncio.run(app.run())
sys.stdout.write("\n" + json.dumps(sorted(billed)) + "\n")
