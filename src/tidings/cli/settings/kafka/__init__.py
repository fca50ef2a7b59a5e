"""Apache Kafka's configuration, translated to the settings of `tidings serve`.

- `environment` reads the variables of Kafka's container images as broker `properties`.
- `translation` turns properties into settings, with the help of `listeners` and `security`.
- `data_folder` finds the place for the data in Kafka's log directory.
"""
