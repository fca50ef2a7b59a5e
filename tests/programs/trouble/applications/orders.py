"""The business logic that all applications share: turning an order into an invoice."""

import json
import threading

Stop = threading.Event
"""Set when the application should shut down; it stands in for SIGTERM."""


class PriceUnavailable(Exception):
    """The price lookup failed. A retry succeeds."""


class Invoicing:
    """Creates invoices. The price lookup fails on the first attempt for some orders."""

    def __init__(self) -> None:
        self._attempted: set[int] = set()

    def invoice(self, order: bytes) -> bytes:
        """Return the invoice of an order.

        Raises:
            PriceUnavailable: The price lookup failed; retry.
        """
        order_id = json.loads(order)["order_id"]
        if order_id % 8 == 5 and order_id not in self._attempted:
            self._attempted.add(order_id)
            raise PriceUnavailable(f"no price for order {order_id}")
        return json.dumps({"order_id": order_id, "total": 10 * order_id}).encode()

    def invoice_with_retries(self, order: bytes) -> bytes:
        """Return the invoice of an order, retrying until the price lookup succeeds."""
        while True:
            try:
                return self.invoice(order)
            except PriceUnavailable:
                continue
