"""Runs a Spark query on the catalog, and prints the first row as JSON.

Usage: python spark_reader.py JARS SETTINGS QUERY. SETTINGS are lines from docs/guides/tables.md.
"""

import json
import sys
from pathlib import Path

from pyspark.sql import SparkSession

jars, settings, query = sys.argv[1:]
builder = SparkSession.builder.master("local[2]")
for name, value in {
    "spark.jars": ",".join(map(str, sorted(Path(jars).glob("*.jar")))),
    "spark.driver.host": "127.0.0.1",
    "spark.driver.bindAddress": "127.0.0.1",
    "spark.ui.enabled": "false",
    "spark.driver.memory": "2g",
}.items():
    builder = builder.config(name, value)
spark = builder.getOrCreate()
exec(settings, {"spark": spark})
sys.stdout.write(json.dumps(list(spark.sql(query).first())) + "\n")
spark.stop()
