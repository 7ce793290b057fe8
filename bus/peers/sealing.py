"""ChaCha20-Poly1305 encryption in a child process, for a bus that has not loaded the library."""

import subprocess
import sys

from pycluster.bus.peers.handshake import PeerError

TIMEOUT_S = 8
_PROGRAM = """
import sys
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
key, nonce, data = map(bytes.fromhex, sys.stdin.read().split())
sys.stdout.buffer.write(ChaCha20Poly1305(key).encrypt(nonce, data, None))
"""
"""It uses no pycluster module, because an upgrade may have replaced the files."""


def seal_in_child(key: bytes, nonce: bytes, data: bytes) -> bytes:
    """Encrypt `data`. Blocks, and raises `PeerError` or `OSError`."""
    command, request = [sys.executable, "-P", "-c", _PROGRAM], f"{key.hex()} {nonce.hex()} {data.hex()}"
    try:
        done = subprocess.run(
            command, input=request.encode(), capture_output=True, timeout=TIMEOUT_S, check=False
        )
    except subprocess.TimeoutExpired as exc:
        raise PeerError("the encryption of the cluster's secrets timed out") from exc
    # A witness ignores SIGCHLD, so it gets no exit status.
    if len(done.stdout) <= len(data):
        raise PeerError(f"cannot encrypt the cluster's secrets: {done.stderr.decode(errors='replace')}")
    return done.stdout
