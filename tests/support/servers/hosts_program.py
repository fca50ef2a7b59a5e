"""Creates a network and prints its connectivity. `test_hosts.py` runs it in a namespace."""

import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import permutations
from pathlib import Path

from tests.support.servers.hosts import Host, Network

_PORT = 5000

WAIT_TIMEOUT_S = 5.0
"""The timeout after which a link counts as cut."""

_ECHO_SERVER = """
import socket
with socket.create_server(("0.0.0.0", 5000)) as server:
    print("ready", flush=True)
    connections = []
    while True:
        connections.append(server.accept()[0])
        connections[-1].sendall(connections[-1].recv(100))
"""

_ECHO_CLIENT = """
import socket, sys
with socket.create_connection((sys.argv[1], 5000), timeout=float(sys.argv[2])) as connection:
    connection.sendall(b"x")
    sys.exit(0 if connection.recv(1) == b"x" else 2)
"""


def start_echo_server(host: Host) -> None:
    """Run an echo server on a host."""
    server = subprocess.Popen(
        [*host.enter, sys.executable, "-c", _ECHO_SERVER], stdout=subprocess.PIPE, text=True
    )
    assert server.stdout is not None
    assert server.stdout.readline() == "ready\n"


def reaches(sender: Host, receiver: Host) -> bool:
    """Whether `sender` gets an echo from `receiver`."""
    command = [
        *sender.enter,
        sys.executable,
        "-c",
        _ECHO_CLIENT,
        receiver.address,
        str(WAIT_TIMEOUT_S),
    ]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def show_connectivity() -> None:
    """Print the connectivity before, during and after a one-way cut."""
    network = Network()
    hosts = {"here": network.here, "one": network.add("one"), "two": network.add("two")}
    for host in hosts.values():
        start_echo_server(host)

    def show(situation: str) -> None:
        pairs = list(permutations(hosts, 2))
        with ThreadPoolExecutor() as threads:
            # Probe concurrently, so that the timeouts of cut links overlap.
            results = threads.map(lambda pair: reaches(*(hosts[name] for name in pair)), pairs)
            open_links = [
                f"{one}-{other}"
                for (one, other), is_open in zip(pairs, results, strict=True)
                if is_open
            ]
        print(situation, *open_links)  # noqa: T201 -- the test parses this

    show("whole")
    network.cut(hosts["one"], hosts["two"])
    show("cut")
    network.restore(hosts["one"], hosts["two"])
    show("mended")


def show_silent_cut() -> None:
    """Print the behavior of an open connection whose link is cut and then restored."""
    network = Network()
    remote = network.add("far")
    start_echo_server(remote)
    with socket.create_connection((remote.address, _PORT), timeout=20.0) as connection:
        connection.settimeout(0.5)
        network.cut(remote, network.here)
        connection.sendall(b"x")
        try:
            connection.recv(1)
        except TimeoutError:
            print("silence")  # noqa: T201
        network.restore(remote, network.here)
        connection.settimeout(20.0)
        print(connection.recv(1).decode())  # noqa: T201


def exit_without_cleanup(lock_path: str) -> None:
    """Start a long-running process on another host, and exit without stopping it."""
    remote = Network().add("far")
    # The process holds the lock for as long as it lives.
    subprocess.Popen([*remote.enter, "flock", lock_path, "sleep", "600"], start_new_session=True)
    while subprocess.run(["flock", "--nonblock", lock_path, "true"], check=False).returncode == 0:
        pass
    Path(f"{lock_path}.hosts").write_text(" ".join(os.listdir("/run/netns")))  # noqa: PTH208
    os._exit(0)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["ways"]:
            show_connectivity()
        case ["silence"]:
            show_silent_cut()
        case ["left", lock_file]:
            exit_without_cleanup(lock_file)
        case unknown:
            sys.exit(f"unknown arguments: {unknown}")
