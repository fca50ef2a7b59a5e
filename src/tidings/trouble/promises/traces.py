"""Finds the outputs of each input by the links that a baseline has shown, without stated keys."""

from collections import defaultdict

from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.trouble.history.keys import Key
from tidings.trouble.promises import names
from tidings.trouble.promises.promise import Promise
from tidings.trouble.promises.records import LoggedRecord, Topics
from tidings.trouble.promises.rows import leaf_of, rows_of


class Traces:
    """The intermediate records that the inputs have caused. Only learned promises have them."""

    def __init__(self, promise: Promise, topics: Topics) -> None:
        self.outputs: dict[Key, list[LoggedRecord]] = defaultdict(list)
        """The records in linked outputs, by the key of their input and in the order of writing."""
        self._mentions: dict[Key, list[LoggedRecord]] = defaultdict(list)
        self._unknown: list[LoggedRecord] = []
        baseline = promise.baseline
        if baseline is None or not baseline.key:
            return
        links = {o.name: None if o.name in baseline.uncertain else o.link for o in baseline.outputs}
        usual = {*links, *promise.origins}
        for name in topics.names:
            records = [record for record in topics.records_of(name) if not record.is_withdrawn]
            if name != SCHEMAS_TOPIC and (
                not (name in usual or baseline.rules.ignores(name)) or names.is_internal(name)
            ):
                self._unknown += sorted(records, key=lambda record: record.event)[:1]
            link = links.get(name)
            for record in records if name not in promise.origins else ():
                for column, value in {pair for row in rows_of(record) for pair in row.items()}:
                    if link is not None and (column, baseline.key) == (link.column, link.field):
                        self.outputs[value,].append(record)
                    elif leaf_of(column) == leaf_of(baseline.key):
                        self._mentions[value,].append(record)
        for records in self.outputs.values():
            records.sort(key=lambda record: (record.event, record.location))

    def handovers(self, key: Key) -> list[LoggedRecord]:
        """Return the intermediate records that may hold an input, such as the rows of an inbox."""
        return [*self._mentions.get(key, ()), *self._unknown]
