"""Installs a release of a Kafka library from its registry, and builds an application on it."""

import os
import subprocess
import time
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.support.servers import dependencies
from tidings.testing import broker

APPS = Path(__file__).parent / "apps"

JAVA_LIBRARIES = (
    "org.slf4j:slf4j-api:1.7.36",
    "org.lz4:lz4-java:1.8.0",
    "com.github.luben:zstd-jni:1.5.6-4",
)
"""Java's client needs these even without compression."""

_MAVEN_COPY = ["--batch-mode", "--quiet", "dependency:copy"]


class Release(NamedTuple):
    """A version of a library, and the application that uses it."""

    registry: str
    """One of go, npm, pypi and maven."""
    package: str
    version: str
    app: str
    """A file or folder in `apps`."""
    requirements: tuple[str, ...] = ()
    """Additional Python packages, at versions from the time of the release."""
    python: str = "3.11"
    """The Python version, if the release does not run on the current one."""

    @property
    def name(self) -> str:
        return self.package.rpartition("/")[2]

    def command(self) -> list[str]:
        """Return the command line of the application.

        Raises:
            Missing: A tool is not installed, or the registry lacks the release.
        """
        app = APPS / self.app
        name = f"bug-{self.name}-{self.version}{'+'.join(self.requirements)}"
        if self.registry == "pypi":
            folder = dependencies.cached_build(name, [], self._install_python)
            # Without cached bytecode, every start would compile the library again.
            variables = [f"PYTHONPATH={folder}", "PYTHONDONTWRITEBYTECODE="]
            return ["env", *variables, self._python, "-S", str(app)]
        if self.registry == "npm":
            modules = dependencies.cached_build(name, [], self._install_npm) / "node_modules"
            return ["env", f"NODE_PATH={modules}", dependencies.find_program("node"), str(app)]
        if self.registry == "go":
            return [str(dependencies.cached_build(name, [app / "main.go"], self._build_go) / "app")]
        libraries = dependencies.cached_build(name, [], self._install_java)
        folder = dependencies.cached_build(
            f"{name}-app", [app], partial(self._build_java, libraries)
        )
        jars = ":".join(map(str, [folder / "app.jar", *sorted(libraries.glob("*.jar"))]))
        classes = dependencies.cached_build(
            f"{name}-classes", [jars], partial(self._archive_classes, jars)
        )
        return dependencies.java(f"-XX:SharedArchiveFile={classes}/app.jsa", "-cp", jars, app.stem)

    @property
    def _python(self) -> str:
        return dependencies.python(self.python)

    def _install_python(self, folder: Path) -> None:
        packages = [f"{self.package}=={self.version}", *self.requirements]
        # Compiled extensions are optional, and those of old releases do not build on new Pythons.
        pure = ["env", "NO_CYTHON=1", "AIOKAFKA_NO_EXTENSIONS=1"]
        pip = [self._python, "-m", "pip", "install", "--quiet", "--no-compile"]
        dependencies.run([*pure, *pip, "--target", str(folder), *packages])

    def _install_npm(self, folder: Path) -> None:
        options = ["--no-audit", "--no-fund", "--ignore-scripts", "--prefix", str(folder)]
        package = f"{self.package}@{self.version}"
        dependencies.run([dependencies.find_program("npm"), "install", *options, package])

    def _build_go(self, folder: Path) -> None:
        # Sarama's module path changed in 2023.
        source = (APPS / self.app / "main.go").read_text()
        (folder / "main.go").write_text(source.replace("github.com/IBM/sarama", self.package))
        go = dependencies.find_program("go")
        dependencies.run([go, "mod", "init", "app"], folder)
        dependencies.run([go, "get", f"{self.package}@v{self.version}"], folder)
        dependencies.run([go, "build", "-trimpath", "-mod=mod", "-o", "app", "."], folder)

    def _install_java(self, folder: Path) -> None:
        for artifact in (f"org.apache.kafka:{self.package}:{self.version}", *JAVA_LIBRARIES):
            options = [f"-Dartifact={artifact}", f"-DoutputDirectory={folder}"]
            dependencies.run([dependencies.find_program("mvn"), *_MAVEN_COPY, *options], folder)

    def _build_java(self, libraries: Path, folder: Path) -> None:
        options = ["-cp", f"{libraries}/*", "-d", "."]
        dependencies.run(
            [dependencies.find_program("javac"), *options, str(APPS / self.app)], folder
        )
        classes = [path.name for path in folder.glob("*.class")]
        dependencies.run([dependencies.find_program("jar"), "cf", "app.jar", *classes], folder)

    def _archive_classes(self, jars: str, folder: Path) -> None:
        """Save the classes that the application loads, which makes each start cheaper."""
        listing = f"-XX:DumpLoadedClassList={folder}/classes"
        command = dependencies.java(listing, "-cp", jars, Path(self.app).stem, "RangeAssignor")
        with broker() as kafka:
            kafka.create_topic("orders")
            kafka.append("orders", [b"{}"])
            variables = {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": kafka.bootstrap_servers}
            with subprocess.Popen(command, env=variables, stderr=subprocess.DEVNULL) as process:
                try:
                    while process.poll() is None and not kafka.committed("billing", "orders"):
                        time.sleep(0.2)
                finally:
                    process.terminate()
        options = [f"-XX:SharedClassListFile={folder}/classes", "-XX:SharedArchiveFile=app.jsa"]
        dependencies.run(dependencies.java("-Xshare:dump", *options, "-cp", jars), folder)
