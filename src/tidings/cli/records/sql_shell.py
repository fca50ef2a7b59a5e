"""The interactive shell of `tidings sql`, with history and completion."""

import asyncio
import re
import signal
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from pathlib import Path

from prompt_toolkit import PromptSession
from prompt_toolkit.auto_suggest import AutoSuggestFromHistory
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document
from prompt_toolkit.history import FileHistory, History, InMemoryHistory

from tidings.cli.output import say
from tidings.client.errors import BrokerRefused
from tidings.data.sql.names import identifier
from tidings.data.sql.session import QuerySession
from tidings.errors import TidingsError

HISTORY = ".tidings_sql_history"
"""The name of the history file in the home directory."""

_WORD = re.compile(r'[\w."-]*$')
_BEFORE_TOPIC = re.compile(r"\b(from|join|describe|summarize)\s+\S*$", re.IGNORECASE)
_TOPIC = re.compile(r'\b(?:from|join)\s+(?:"([^"]+)"|([\w.-]+))', re.IGNORECASE)
_EXIT_COMMANDS = {"exit", "quit", r"\q"}

_WORDS = [
    "select",
    "from",
    "where",
    "group",
    "by",
    "order",
    "by",
    "limit",
    "join",
    "on",
    "using",
    "as",
    "and",
    "or",
    "not",
    "in",
    "between",
    "count(*)",
    "sum",
    "avg",
    "min",
    "max",
    "distinct",
    "date_trunc",
    "interval",
    "desc",
]


def _history() -> History:
    try:
        return FileHistory(Path.home() / HISTORY)
    except RuntimeError:  # The user id has no name, and HOME is not set.
        return InMemoryHistory()


async def run_shell(session: QuerySession, run_query: Callable[[str], Awaitable[None]]) -> None:
    """Run queries until the user presses Ctrl-D."""
    say("Enter DuckDB SQL. Tab completes topics and fields; Ctrl-D exits.")
    prompt: PromptSession[str] = PromptSession(
        "sql> ",
        history=_history(),
        auto_suggest=AutoSuggestFromHistory(),
        completer=_Names(session),
        complete_while_typing=False,
    )
    while True:
        try:
            query = (await prompt.prompt_async()).strip()
        except KeyboardInterrupt:
            continue
        except EOFError:
            return
        if query.lower().rstrip(";") in _EXIT_COMMANDS:
            return
        if query:
            await until_interrupted(_attempt(run_query, query))


async def _attempt(run_query: Callable[[str], Awaitable[None]], query: str) -> None:
    try:
        await run_query(query)
    except (TidingsError, BrokerRefused) as error:
        say(f"Error: {error}", err=True)


async def until_interrupted(work: Coroutine[None, None, None]) -> None:
    """Run a task so that Ctrl-C cancels it without leaving the shell."""
    loop = asyncio.get_running_loop()
    before = signal.getsignal(signal.SIGINT)
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(work)
        with suppress(NotImplementedError):  # Windows
            loop.add_signal_handler(signal.SIGINT, task.cancel)
            task.add_done_callback(lambda _: loop.remove_signal_handler(signal.SIGINT))
    signal.signal(signal.SIGINT, before)
    if task.cancelled():
        say("Stopped.", err=True)


class _Names(Completer):
    """Completes topic names after `from`, and otherwise the fields of the query's topics."""

    def __init__(self, session: QuerySession) -> None:
        self._session = session
        self._fields: dict[str, list[str]] = {}

    def get_completions(
        self, document: Document, complete_event: CompleteEvent
    ) -> list[Completion]:
        """Do nothing: see `get_completions_async`."""
        del document, complete_event
        return []

    async def get_completions_async(
        self, document: Document, complete_event: CompleteEvent
    ) -> AsyncGenerator[Completion]:
        """Yield the names that begin with the word before the cursor."""
        del complete_event
        before = document.text_before_cursor
        word = _WORD.search(before)
        begun = word[0] if word else ""
        loop = asyncio.get_running_loop()
        names = await loop.run_in_executor(None, partial(self._names, before, document.text))
        for name in names:
            if name.lower().replace('"', "").startswith(begun.lower().replace('"', "")):
                yield Completion(name, -len(begun))

    def _names(self, before: str, text: str) -> list[str]:
        if _BEFORE_TOPIC.search(before):
            return [identifier(topic) for topic in self._session.topics()]
        fields: dict[str, None] = {}
        for quoted, plain in _TOPIC.findall(text):
            topic = quoted or plain
            if topic not in self._fields and topic in self._session.topics():
                self._fields[topic] = list(self._session.fields(topic))
            fields |= dict.fromkeys(self._fields.get(topic, ()))
        return [*fields, *_WORDS]
