"""Installs and runs the programs that are processes of their own. The installations are kept in `build/`."""

import functools
import importlib.util
import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from support.processes import running

SOURCES = Path(__file__).parent
BUILD = SOURCES.parents[2] / "build/programs"
INSTALL_TIMEOUT_S = 300


class NotInstalledError(Exception):
    """A toolchain is missing, or a package registry is unavailable."""


def django(name, url):
    if name == "cacheops" and importlib.util.find_spec(name) is None:
        raise NotInstalledError("django-cacheops is not installed")
    return _rounds(sys.executable, SOURCES / "django_site.py", name, url)


def node(name, url):
    return _rounds("node", SOURCES / "programs.js", name, url.partition("?")[0], NODE_PATH=_node_modules())


def go(name, url):
    _download("go", "mod", "download", cwd=SOURCES / "go")
    subprocess.run(["go", "build", "-o", BUILD / "go", "."], cwd=SOURCES / "go", check=True)
    return _rounds(BUILD / "go", name, urlsplit(url).netloc)


def java(name, url):
    classpath = BUILD / "classpath"
    _download("mvn", "--quiet", "dependency:build-classpath", f"-Dmdep.outputFile={classpath}", cwd=SOURCES)
    return _rounds(
        "java",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        classpath.read_text(),
        SOURCES / "Programs.java",
        name,
        url.partition("?")[0],
    )


def _node_modules():
    BUILD.mkdir(parents=True, exist_ok=True)
    shutil.copy(SOURCES / "package.json", BUILD)
    _download("npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline", cwd=BUILD)
    return str(BUILD / "node_modules")


def _download(*command, cwd):
    if problem := _try_once(command, cwd):
        raise NotInstalledError(problem)


@functools.cache
def _try_once(command, cwd):
    """Run a command, and describe its failure."""
    try:
        subprocess.run(command, cwd=cwd, capture_output=True, timeout=INSTALL_TIMEOUT_S, check=True)
    except (OSError, subprocess.SubprocessError) as exc:
        return str(exc)
    return ""


@contextmanager
def _rounds(*args, **environment):
    """Run a program that performs one round for each line of input, and then prints the round's number."""
    options = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with running([*map(str, args)], env=os.environ | environment, **options) as process:

        def step(number):
            assert process.stdin
            assert process.stdout
            assert process.stderr
            os.write(process.stdin.fileno(), b"\n")
            if (line := process.stdout.readline()) != f"{number}\n":
                process.kill()
                raise AssertionError(line + process.stderr.read())

        yield step
