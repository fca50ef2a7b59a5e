"""Searches the services of `catalog`, one at a time. This is part of `make trouble`.

The JVM runs with the C1 compiler and a class data archive, which make its start cheaper.
"""

import argparse
import os
import sys
from functools import partial
from pathlib import Path

from tests.programs.trouble.frameworks.builds import class_archive, command_of
from tests.programs.trouble.frameworks.catalog import INPUTS, SERVICES, Service
from tests.programs.trouble.searches import SOUND, Search, run_if_selected, search
from tests.programs.trouble.selection import RESULTS
from tests.programs.trouble.verdicts import Result
from tests.support.cli.defaults import with_defaults
from tests.support.servers import databases

FOLDER = RESULTS / "frameworks"


def search_variant(service: Service, variant: str, jdbc_url: str, run_count: int) -> Search:
    options = [option.replace("{jdbc_url}", jdbc_url) for option in service.options]
    archive = class_archive(service)
    if archive is not None and not archive.exists():
        training = command_of(service, SOUND, f"-XX:ArchiveClassesAtExit={archive}")
        arguments = ["--runs=1", *with_defaults(["--stop-timeout=10m"], options), "--", *training]
        search(FOLDER / "training", INPUTS, arguments)
    command = command_of(service, variant, f"-XX:SharedArchiveFile={archive}")
    arguments = [f"--runs={run_count}", *options, "--", *command]
    return search(FOLDER / f"{service.name}-{variant}", INPUTS, arguments)


def run(options: argparse.Namespace) -> list[Result]:
    results = []
    with databases.postgres("fsync=off") as server:
        # Debian's /usr/bin/psql is a script, which takes longer to start than the client itself.
        folders = Path(sys.executable).parent, databases.postgres_bin_folder(), os.environ["PATH"]
        host, _, port = server.address.rpartition(":")
        os.environ.update(PGHOST=host, PGPORT=port, PGUSER="tidings", PGDATABASE="postgres")
        os.environ.update(PGSSLMODE="disable", PATH=os.pathsep.join(map(str, folders)))
        jdbc_url = f"jdbc:postgresql://{server.address}/postgres"
        for service, variant in [(s, variant) for s in SERVICES for variant in (SOUND, *s.bugs)]:
            folder = FOLDER / f"{service.name}-{variant}"
            start = partial(search_variant, service, variant, jdbc_url)
            results.append(run_if_selected(service.name, variant, folder, options, start))
    return list(filter(None, results))
