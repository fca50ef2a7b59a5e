"""`history` is the documented name of `tidings.testing.trouble.history`."""
