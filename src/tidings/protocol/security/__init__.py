"""Security types and file formats that both brokers and clients use.

- `protocols` lists the security protocols of listeners, and `settings` has their options.
- `principal` identifies the user of a connection, and `acls` defines access rules.
- `jaas` parses the login configurations of Java clients and brokers.
- `certificates` loads a certificate, and reloads it when its files change.
- `certificate_authority` issues certificates for tests.
- `pem` reads PEM files, including slightly malformed ones, and `keystores` reads Java keystores.
"""
