"""`make run` installs from wherever pip would, with uv if possible.

The installer runs on a copy of a tiny project, against indexes on the loopback interface.
"""

import hashlib
import os
import shutil
import ssl
import subprocess
import sys
import threading
import zipfile
from contextlib import ExitStack
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
import trustme

from tests import ROOT
from tests.support.servers.brokers import free_port

pytestmark = [pytest.mark.extended, pytest.mark.real]

UV = {"uv-1.data/scripts/uv": f'#!/bin/sh\nexec "{Path(sys.executable).with_name("uv")}" "$@"\n'}
BROKEN_UV = {"uv-1.data/scripts/uv": "#!/bin/sh\necho 'no luck' >&2; exit 1\n"}

PYPROJECT = """
build-system = { requires = [], build-backend = "backend", backend-path = ["."] }
dependency-groups = { build = [] }

[project]
name = "checkout"
version = "1"
dependencies = ["tiny"]
optional-dependencies = { sql = ["old"] }
"""

BACKEND = """
import shutil
from pathlib import Path

def build_editable(folder, *_, **__):
    return Path(shutil.copy(next(Path("built").glob("*/*.whl")), folder)).name
"""


class QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


class Project:
    """A checkout that needs the package `tiny`, and the indexes that it can be installed from."""

    def __init__(self, folder, servers):
        self.folder, self._servers = folder, servers
        (folder / "requirements").mkdir()
        shutil.copy(ROOT / "requirements/install.py", folder / "requirements")
        (folder / "pyproject.toml").write_text(PYPROJECT)
        (folder / "backend.py").write_text(BACKEND)
        self.publish("built", "checkout", {"checkout.py": ""})
        self.publish_uv(UV)
        self.lock = self.publish("mirror", "tiny", {"tiny.py": "locked"})

    def publish(self, index, name, files, tag="py3-none-any", version="1"):
        """Put a wheel on an index, and return its entry for a lock file."""
        file = self.folder / index / name / f"{name}-{version}-{tag}.whl"
        file.parent.mkdir(parents=True, exist_ok=True)
        info = f"{name}-{version}.dist-info"
        metadata = {
            f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n",
            f"{info}/WHEEL": f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {tag}\n",
            f"{info}/RECORD": "",
        }
        with zipfile.ZipFile(file, "w") as wheel:
            for path, text in (files | metadata).items():
                entry = zipfile.ZipInfo(path)
                entry.external_attr = 0o100755 << 16
                wheel.writestr(entry, text)
        digest = hashlib.sha256(file.read_bytes()).hexdigest()
        link = f'<!DOCTYPE html><a href="{file.name}#sha256={digest}">{file.name}</a>'
        (file.parent / "index.html").write_text(link)
        return f"{name}==1 \\\n    --hash=sha256:{digest}\n"

    def publish_uv(self, files):
        lock = self.publish("mirror", "uv", files)
        (self.folder / "requirements/installer.lock").write_text(lock)

    def serve(self, index, authority=None):
        """Serve an index, with TLS if a certificate authority is given. Return its URL."""
        handler = partial(QuietHandler, directory=self.folder / index)
        server = self._servers.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), handler))
        if authority is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            authority.issue_cert("127.0.0.1").configure_cert(context)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self._servers.callback(server.shutdown)
        return f"{'https' if authority else 'http'}://127.0.0.1:{server.server_port}"

    def install(self, config="", *, index_url=None, **variables):
        """Run the installer with more lines of `pip.conf`. Return its status and output."""
        index_url = index_url or self.serve("mirror")
        config = f"[global]\nretries = 0\nindex-url = {index_url}\n{config}\n"
        (self.folder / "pip.conf").write_text(config)
        (self.folder / "tiny.lock").write_text(self.lock)
        result = subprocess.run(
            [sys.executable, "requirements/install.py", "env", "available", "tiny.lock"],
            cwd=self.folder,
            env={
                "PATH": os.environ["PATH"],
                "HOME": str(self.folder),
                "PIP_CONFIG_FILE": str(self.folder / "pip.conf"),
                # An installer that bypasses the mirror gets no further than this closed port.
                "HTTPS_PROXY": f"http://127.0.0.1:{free_port()}",
                "NO_PROXY": "127.0.0.1",
                **variables,
            },
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        return result.returncode, result.stdout

    def installed(self):
        """Return the contents of the installed modules."""
        return {file.stem: file.read_text() for file in self.folder.glob("env/lib/*/*/*.py")}

    def last_installer(self, *arguments, **keywords):
        """Install successfully, and return the last line that names an installer."""
        status, output = self.install(*arguments, **keywords)
        assert (status, self.installed()) == (0, {"tiny": "locked", "checkout": ""}), output
        return [line for line in output.splitlines() if line.startswith("Installing with")][-1]


@pytest.fixture
def project(tmp_path):
    with ExitStack() as servers:
        yield Project(tmp_path, servers)


@pytest.mark.parametrize(
    ("config", "variables"),
    [
        ("", {"PIP_QUIET": "1"}),
        ("quiet = 2", {"UV_DEFAULT_INDEX": "http://127.0.0.1:1", "UV_NO_INDEX": "1"}),
    ],
)
def test_uv_uses_the_mirror_of_a_quiet_pip(project, config, variables):
    assert project.last_installer(config, **variables).startswith("Installing with uv, ")


def test_pip_installs_behind_a_company_certificate(project):
    authority = trustme.CA()
    authority.cert_pem.write_to_path(bundle := str(project.folder / "company.pem"))
    url = project.serve("mirror", authority)
    line = project.last_installer(index_url=url, REQUESTS_CA_BUNDLE=bundle)
    assert line == "Installing with pip, because uv does not read REQUESTS_CA_BUNDLE"


def test_pip_installs_beside_extra_indexes_that_are_unreachable_or_have_other_builds(project):
    project.publish("extra", "tiny", {"tiny.py": "other"}, tag="py314.py3-none-any")
    extra = f"extra-index-url = http://127.0.0.1:{free_port()} {project.serve('extra')}"
    line = project.last_installer(extra)
    assert line == "Installing with pip, because pip's configuration has extra-index-url"


def test_pip_installs_after_uv_has_failed(project):
    project.publish_uv(BROKEN_UV)
    assert project.last_installer() == "Installing with pip, because uv failed: no luck"


def test_pip_installs_if_the_mirror_lacks_uv(project):
    shutil.rmtree(project.folder / "mirror/uv")
    assert project.last_installer() == "Installing with pip, because pip could not install uv"


def test_neither_installer_accepts_a_wrong_hash(project):
    project.lock = project.lock[:-9] + "00000000\n"
    status, output = project.install()
    assert (status, project.installed()) == (1, {})
    assert "Hash mismatch" in output
    assert "DO NOT MATCH THE HASHES" in output


@pytest.mark.parametrize(
    ("config", "installer", "marker", "has_source"),
    [
        ("", "uv", "", False),
        ("", "uv", " ; python_version >= '3'", True),
        ("prefer-binary = true", "pip", " ; python_version >= '3'", True),
    ],
)
def test_extra_without_a_wheel_is_left_out_and_not_built(
    project, config, installer, marker, has_source
):
    pin = project.publish("mirror", "old", {"old.py": ""}, "cp27-cp27m-win32")
    project.lock += pin.replace("==1", f"==1{marker}")
    if has_source:
        with (project.folder / "mirror/old/index.html").open("a") as page:
            page.write('<a href="old-1.tar.gz">old-1.tar.gz</a>')
    assert project.last_installer(config).startswith(f"Installing with {installer}, ")
