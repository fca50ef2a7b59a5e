"""Apache Kafka's configuration, translated to the settings of `tidings serve`.

- `environment` reads the variables of Kafka's container images as broker `properties`.
- `translation` turns properties into settings, with the help of `listeners` and `security`.
- `data_folder` chooses a data folder inside Kafka's log directory.
"""
