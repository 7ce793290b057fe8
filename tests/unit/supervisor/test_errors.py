"""Classification of OS errors as input errors or system failures."""

import errno
import os

import pytest

from pycluster.supervisor.errors import InputError, file_error, port_error

PATH_ERRNOS = ("ENOENT", "ENOTDIR", "EISDIR", "EEXIST", "ENAMETOOLONG")
SYSTEM_ERRNOS = ("ENOSPC", "EDQUOT", "EROFS", "EACCES", "EPERM", "EMFILE", "ENFILE", "EIO")


@pytest.mark.parametrize("name", [*PATH_ERRNOS, *SYSTEM_ERRNOS])
def test_file_error_is_an_input_error_only_for_an_invalid_path(name: str) -> None:
    number = getattr(errno, name)
    error = file_error("cannot write to data", OSError(number, os.strerror(number)))
    assert str(error) == f"cannot write to data: {os.strerror(number)}"
    assert isinstance(error, InputError) == (name in PATH_ERRNOS)


def test_port_error_is_input_error_unless_out_of_descriptors() -> None:
    assert isinstance(port_error("", errno.EADDRNOTAVAIL), InputError)
    assert not isinstance(port_error("", errno.EMFILE), InputError)
