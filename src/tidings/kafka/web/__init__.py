"""Hosts the broker's HTTP services.

`parts` starts them. `guard` requires the same authentication of visitors as the listeners do of
clients, and `exposure` determines who can reach an address.
"""
