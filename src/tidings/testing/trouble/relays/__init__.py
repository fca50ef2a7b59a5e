"""Trouble for an application's requests to other servers.

A `relay` finds moments in those requests, which have `request_shapes`.
"""
