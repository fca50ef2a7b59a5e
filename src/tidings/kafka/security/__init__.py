"""Authentication, authorization and quotas. The shared types are in `tidings.protocol.security`.

- `login` handles SASL requests. `authenticator` starts the exchange for the client's mechanism: one
  from `tidings.protocol.login`, or OAUTHBEARER from `tokens`.
- `users` stores the users that have a password, and `passwords` verifies passwords.
- `certificate_names` derives a principal from a client certificate.
- `rights` lists the permissions that each API requires, and `authorizer` checks them against ACLs.
- `quotas` computes throttle times from the `quota_limits`.
"""
