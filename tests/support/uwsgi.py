"""The command line of uWSGI, which loads an application once and forks its workers from C."""

from support.extra_packages import install_packages

UWSGI = (
    "-c __import__('pyuwsgi').run() --master --processes 2 --need-app --die-on-term --disable-logging "
    "--http-socket 127.0.0.1:{port}"
)
"""Python's arguments, separated by spaces."""


def install_uwsgi() -> str:
    """Install uWSGI's wheel, and return its directory for `PYTHONPATH`."""
    return str(install_packages("pyuwsgi==2.0.31"))
