"""Apache Kafka's configuration, translated to the settings of `tidings serve`.

- `images` lists the defaults of Kafka's container images.
- `environment` reads their variables as broker `properties`.
- `translation` turns properties into settings, with the help of `listeners`, `security` and
  `topics`. `cluster_signs` recognizes one broker of several, and `ignored` reports what is left.
- `data_folder` chooses a data folder inside Kafka's log directory or volume, and `file_owners`
  the user that opens it. `startup` applies the rest of a translation.
- `files` reads the files that a configuration names.
- `saved_users` passes the users that a start script creates to the broker.
"""
