"""Faust: counts words in a table, with a repartition topic."""

import json
import os
import sys
import tempfile

import faust

WORDS = ["a", "b", "a", "a"]

app = faust.App(
    "counting",
    broker=f"kafka://{sys.argv[1]}",
    store="memory://",
    datadir=tempfile.mkdtemp(),
    web_enabled=False,
)
words = app.topic("faust-words", value_type=str)
counts = app.Table("counts", default=int, partitions=1)


@app.agent(words)
async def count(stream):
    async for word in stream.group_by(lambda word: word, name="word", partitions=1):
        counts[word] += 1
        if sum(counts.values()) == len(WORDS):
            # The worker redirects sys.stdout to its log.
            sys.__stdout__.write("\n" + json.dumps(dict(counts.items())) + "\n")
            sys.__stdout__.flush()
            os._exit(0)


@app.task
async def send():
    for word in WORDS:
        await words.send(value=word)


faust.Worker(app, loglevel="warning").execute_from_commandline()
