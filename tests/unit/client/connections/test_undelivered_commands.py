"""A closed connection delivers no more commands."""

import socket
import sys

import pytest

from pycluster.client.address import Address
from pycluster.client.connections.channel import Channel
from pycluster.client.options import ClientOptions


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports the size of the send queue")
def test_close_discards_the_commands_that_the_peer_has_not_received():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = Address(*listener.getsockname())
        channel = Channel(socket.create_connection(address), address, ClientOptions())
        with listener.accept()[0] as peer, peer.makefile("rb") as received:
            while channel.send_some(bytes(65_536)):
                pass
            channel.close()
            with pytest.raises(ConnectionResetError):
                received.read()
