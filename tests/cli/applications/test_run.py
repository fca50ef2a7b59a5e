"""Tests for `tidings run`, as a process of its own."""

import contextlib
import json
import os
import pty
import select
import shlex
import signal
import subprocess
import sys

import pytest
from click.testing import CliRunner

from tidings.cli import main
from tidings.cli.applications import run as run_module
from tidings.cli.applications import temporary_broker
from tidings.cli.broker.serve import serve
from tidings.errors import Unavailable
from tidings.kafka import serve as broker

WAIT_TIMEOUT_S = 120.0

RUN = [sys.executable, "-m", "tidings", "run"]

INSPECT = """
import json, os, sys, urllib.request
from confluent_kafka.admin import AdminClient
topics = AdminClient({"bootstrap.servers": os.environ["MY_KAFKA"]}).list_topics(timeout=120).topics
counts = {name: len(topic.partitions) for name, topic in topics.items()}
print(json.dumps([counts, sys.argv[1:], input(), dict(os.environ)]))
sys.exit(7)
"""


@contextlib.contextmanager
def running(script):
    """Run a shell script under `tidings run`; yield the process once it has printed a line."""

    def restore_signals():
        for number in (signal.SIGINT, signal.SIGHUP):
            signal.signal(number, signal.SIG_DFL)

    with subprocess.Popen(
        [*RUN, "sh", "-c", script],
        stdout=subprocess.PIPE,
        bufsize=0,
        start_new_session=True,
        preexec_fn=restore_signals,  # noqa: PLW1509
    ) as process:
        try:
            assert process.stdout.readline() == b"ready\n"
            yield process
        finally:
            process.kill()


def remaining_output(process):
    """Read to the end of the pipe, which comes only when every process that has it is gone."""
    return process.communicate(timeout=WAIT_TIMEOUT_S)[0]


@pytest.mark.extended
@pytest.mark.real
def test_command_gets_broker_arguments_and_input_and_decides_the_status(tmp_path):
    options = shlex.split("--topic orders:3 --topic news --partitions 2 --variable MY_KAFKA")
    arguments = ["--port", "1", "--listener-name-a-b", "--", "-h"]
    result = subprocess.run(
        [*RUN, *options, "--ready-file", "ready.json", sys.executable, "-c", INSPECT, *arguments],
        input="typed\n",
        capture_output=True,
        text=True,
        cwd=tmp_path,
        check=False,
        timeout=WAIT_TIMEOUT_S,
    )
    assert (result.returncode, result.stderr) == (7, "")
    *seen, variables = json.loads(result.stdout)
    assert seen == [{"orders": 3, "news": 2}, arguments, "typed"]
    assert [path.name for path in tmp_path.iterdir()] == ["ready.json"]
    ready = json.loads((tmp_path / "ready.json").read_text())
    for name in ("KAFKA_BOOTSTRAP_SERVERS", "SPRING_KAFKA_BOOTSTRAP_SERVERS", "TIDINGS_BROKER"):
        assert variables[name] == ready["listeners"][0]["advertised"]
    assert variables["SCHEMA_REGISTRY_URL"] == ready["schema_registry"]


@pytest.mark.extended
@pytest.mark.real
def test_sigterm_reaches_the_command_and_its_leftovers_are_stopped():
    with running("trap 'echo bye; exit 3' TERM; sleep 1000 & echo ready; wait") as process:
        process.terminate()
        assert (remaining_output(process), process.returncode) == (b"bye\n", 3)


@pytest.mark.real
def test_sigterm_during_the_start_of_the_command_reaches_it():
    program = (
        "import signal, tidings.cli; from tidings.system.process import Process\n"
        "start = Process.__init__\n"
        "Process.__init__ = lambda *args: start(*args) or signal.raise_signal(signal.SIGTERM)\n"
        "tidings.cli.main(['run', '--', 'sleep', '1000'])"
    )
    result = subprocess.run([sys.executable, "-c", program], check=False)
    assert result.returncode == 128 + signal.SIGTERM


@pytest.mark.extended
@pytest.mark.real
def test_sigint_reaches_all_processes_and_ends_tidings_in_the_same_way():
    with running("(echo ready; exec sleep 1000); echo next") as process:
        process.send_signal(signal.SIGINT)
        assert (remaining_output(process), process.returncode) == (b"", -signal.SIGINT)


@pytest.mark.real
def test_sigkill_of_the_whole_group_leaves_no_process():
    with running("trap '' TERM HUP; sleep 1000 & echo ready; wait") as process:
        os.killpg(process.pid, signal.SIGKILL)
        assert remaining_output(process) == b""


KILLED_AT_ONCE = """
import os, signal, subprocess
from tidings.system.process import Process

class Popen(subprocess.Popen):
    def __init__(self, command, **options):
        super().__init__(command, **options)
        if command[0] == "sleep":
            os.kill(os.getpid(), signal.SIGKILL)

subprocess.Popen = Popen
Process(["sleep", "1000"], {}, None)
"""


@pytest.mark.real
def test_sigkill_right_after_the_start_of_the_command_leaves_no_process():
    with subprocess.Popen(
        [sys.executable, "-c", KILLED_AT_ONCE], stdout=subprocess.PIPE
    ) as process:
        assert (remaining_output(process), process.returncode) == (b"", -signal.SIGKILL)


@pytest.mark.extended
@pytest.mark.real
def test_missing_program_has_the_status_of_shells():
    result = subprocess.run([*RUN, "no-such-program"], capture_output=True, text=True, check=False)
    assert result.returncode == 127
    assert result.stderr == "Error: cannot run no-such-program: No such file or directory\n"


class Shell:
    """An interactive shell on a terminal."""

    def __init__(self, terminal):
        self._terminal = terminal
        self._unread = ""

    def type(self, text, *, until):
        os.write(self._terminal, text.encode())
        while until not in self._unread:
            assert select.select([self._terminal], [], [], WAIT_TIMEOUT_S)[0], self._unread
            self._unread += os.read(self._terminal, 4096).decode()
        output, _, self._unread = self._unread.partition(until)
        return output


@pytest.fixture
def shell():
    user, terminal = pty.openpty()

    def log_in():
        os.login_tty(terminal)
        for number in (signal.SIGINT, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU):
            signal.signal(number, signal.SIG_DFL)

    command = ["bash", "--norc", "--noediting", "+o", "history", "-i"]
    variables = os.environ | {"PS1": "prompt>"}
    with subprocess.Popen(command, env=variables, preexec_fn=log_in):  # noqa: PLW1509
        os.close(terminal)
        try:
            yield Shell(user)
        finally:
            os.close(user)


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize("caller", ["", "sh -c '\"$@\"; exit $?' script"], ids=["typed", "script"])
def test_command_reads_the_terminal_and_obeys_ctrl_z_and_ctrl_c(shell, caller):
    # Python's own handler would miss a Ctrl-C that arrives just before `input` blocks.
    program = (
        "import signal; signal.signal(signal.SIGINT, signal.SIG_DFL); "
        "[print('got', line.upper()) for line in iter(input, None)]"
    )
    shell.type("", until="prompt>")
    shell.type(f"{caller} {shlex.join([*RUN, sys.executable, '-c', program])}\na\n", until="got A")
    shell.type("\x1a", until="Stopped")
    shell.type("fg\nb\n", until="got B")
    shell.type("\x03", until="prompt>")
    shell.type("echo status $?\n", until="status 130")


@pytest.mark.extended
@pytest.mark.real
def test_slots_and_format_levels_are_logged_only_for_debugging(tmp_path):
    # The broker listens while it still reads its journal. Only a request waits for that.
    client = [sys.executable, "-m", "tidings", "topics", "list"]

    def log_at(level):
        line = [*RUN, f"--data={tmp_path / level}", f"--log-level={level}", "--", *client]
        return subprocess.run(line, capture_output=True, text=True, check=True).stderr

    info, debug = log_at("info"), log_at("debug")
    assert "INFO" in info
    for term in (" slots,", "format levels"):
        assert (term in info, term in debug) == (False, True)


@pytest.fixture
def start(monkeypatch):
    """Return a function that runs the command up to the start of its broker."""
    started = []
    monkeypatch.setattr(broker, "run", lambda *args, parts, **_: started.append((*args, parts)))

    def thread(settings, data, hosting):
        started.append((settings, data, hosting.parts()))
        raise Unavailable("not started")

    monkeypatch.setattr(temporary_broker, "TroubleThread", thread)
    monkeypatch.setattr(run_module, "tune_process", lambda _: None)

    def invoke(*arguments, **variables):
        result = CliRunner().invoke(main, ["run", *arguments], env=variables)
        return started.pop() if started else result.stderr

    return invoke


def test_broker_is_in_memory_and_every_port_is_free(start):
    settings, location, parts = start("--rest-proxy", "true")
    assert (location, settings.port, [part.port for part in parts]) == (None, 0, [0] * 4)
    assert temporary_broker.DEFAULTS.keys() <= {setting.name for setting in serve.params}


def test_stored_data_is_used_only_if_the_command_line_names_it(start, tmp_path):
    assert start("--data", str(tmp_path), "true")[1] == tmp_path
    assert "would let the command change" in start("true", TIDINGS_SERVE_DATA=str(tmp_path))


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("", "use `tidings serve`"),
        ("--topic a:0 true", "Expected NAME or NAME:PARTITIONS"),
        ("--topic a:3:1 true", "Expected NAME or NAME:PARTITIONS"),
        ("--topic a,b true", "Repeat the option"),
        ("--topic a:1 --topic a:2 true", "given twice"),
        ("--topic a.b --topic a_b true", "differ only in"),
        ("--three-nodes --data folder true", "--three-nodes needs a temporary broker"),
        ("--no-schema-registry --registry-variable A true", "needs the registry"),
        ("--variable A=b true", "without a value"),
    ],
)
def test_invalid_command_line_starts_no_broker(start, line, message):
    assert message in start(*line.split())


@pytest.mark.real
def test_group_configs_are_set_and_survive_a_reset():
    script = (
        "import os, sys, urllib.request\n"
        "urllib.request.urlopen(os.environ['TIDINGS_RESET_URL'], b'')\n"
        "os.execv(sys.executable, [sys.executable, '-m', 'tidings', 'groups', 'configs', 'a:b'])"
    )
    command = [*RUN, "--configure-group", "a:b:share.auto.offset.reset=by_duration:PT1H"]
    output = subprocess.check_output([*command, sys.executable, "-c", script], text=True)
    assert "by_duration:PT1H" in output
    command = [*RUN, "--configure-group", "a:nosuch=1", "true"]
    failed = subprocess.run(command, capture_output=True, text=True, check=False)
    assert failed.returncode == 2, failed.stderr
    assert "Unknown group config name: nosuch" in failed.stderr
