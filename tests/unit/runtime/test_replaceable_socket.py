"""A Unix socket whose path a successor process takes over."""

from pathlib import Path

from pycluster.runtime.sockets.replaceable_socket import listening_privately


def test_predecessor_with_a_closed_listener_keeps_the_socket_of_its_successor(tmp_path: Path) -> None:
    path = tmp_path / "s"
    predecessor = listening_privately(path)
    predecessor.__enter__().close()
    with listening_privately(path):
        predecessor.__exit__(None, None, None)
        assert path.is_socket()
    assert not path.exists()
