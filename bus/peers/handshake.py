"""Mutual challenge-response authentication between two hosts, based on the cluster secret. No I/O.

The client sends its identity and receives a fresh nonce. The client proves knowledge of the secret first,
then the server does. An unauthenticated peer therefore learns only whether it names the right cluster, and
a recorded handshake cannot be replayed. Both proofs and the per-direction session keys are derived from the
full transcript. Every later frame starts with a MAC that is valid only for the sender's next frame.

Individually started nodes share only a password, not a secret. They first derive a per-connection secret from
the password (:mod:`pycluster.bus.peers.password_exchange`). The messages call such a client a guest.
"""

import hmac
import os
from hashlib import sha256
from typing import Any, Protocol, cast

import attrs
from attrs.validators import and_, instance_of, max_len, min_len, optional
lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from pycluster.cluster.messages.constants import OTHER_CLUSTER_ERROR, OUTDATED_HOST_ERROR, WRONG_SECRET
from pycluster.cluster.messages.local import MessageError, decode, encode, message_class
from pycluster.cluster.view import is_counter, is_hex_id, is_host, is_port
from pycluster.cluster.wire import LATER
from pycluster.runtime.frames import (
    FRAME_BYTES_MAX,
    HEADER_BYTES,
    FrameDecoder,
    FrameError,
    decode_body,
    encode_frame,
)
from pycluster.runtime.lifecycle.release import PREVIOUS_RELEASE, is_outdated
from pycluster.runtime.member_login import secrets_of

UNAUTHENTICATED_FRAME_BYTES_MAX = 1_024
"""Maximum frame size before the peer has authenticated."""
NONCE_BYTES = 32
MAC_BYTES = 16
SHARE_BYTES_MAX = 100
ENCRYPTION_NONCE_BYTES = 12
VERSION_CHARS_MAX = 40

ONLY_TLS = "TLS is required: the connecting host needs --tls-cert-file and --tls-cluster yes"


class PeerError(Exception):
    """The peer failed authentication, rejected this host or violated the protocol."""

    wire_reason = ""
    """The `reason` that identifies this class in `PeerRefused`, and must not change; empty if it has none."""


class WrongSecretError(PeerError):
    """The two sides have different secrets or passwords."""

    wire_reason = "the secret is another one"

    def __init__(self) -> None:
        super().__init__(WRONG_SECRET)


class PlaintextError(PeerError):
    """The client does not use TLS, which the server requires."""

    wire_reason = "the caller has to use TLS, and does not: it needs --tls-cert-file, and --tls-cluster yes"

    def __init__(self) -> None:
        super().__init__(ONLY_TLS)


class PlaintextProbeError(PlaintextError):
    """The plaintext client is a command such as `up --join`, which retries with TLS or reports the error."""


class ReplacedHostError(PeerError):
    """The server at a host's address belongs to another cluster. That server raises `OtherClusterError`."""

    wire_reason = OTHER_CLUSTER_ERROR

    def __init__(self) -> None:
        super().__init__(OTHER_CLUSTER_ERROR)


_REFUSALS = {each.wire_reason: each for each in (WrongSecretError, PlaintextError, ReplacedHostError)}


class InterruptedHandshakeError(PeerError):
    """The handshake timed out or lost its connection, so another attempt may succeed."""


class OtherClusterError(PeerError):
    """The client claims to be a bus of the cluster `cluster_id`, which is not the server's."""

    def __init__(self, cluster_id: str) -> None:
        super().__init__(OTHER_CLUSTER_ERROR)
        self.cluster_id = cluster_id


@attrs.frozen(kw_only=True)
class PeerIdentity:
    """A host's identity and bus address. A port of 0 means that it has no address.

    ``cluster_id`` is None until the host joins a cluster. ``incarnation`` increases with each bus start and
    ``token`` is random; together they distinguish two buses with the same host id. ``version`` is the
    pycluster version, and ``dialed_host`` is the address to which a client has connected.
    """

    host_id: str = attrs.field(validator=is_hex_id)
    cluster_id: str | None = attrs.field(default=None, validator=optional(is_hex_id))
    incarnation: int = attrs.field(default=0, validator=is_counter)
    token: str = attrs.field(default="", validator=max_len(40))
    bus_host: str = attrs.field(default="", validator=is_host)
    bus_port: int = attrs.field(default=0, validator=is_port)
    version: str = attrs.field(default="", validator=max_len(VERSION_CHARS_MAX), metadata={LATER: True})
    dialed_host: str = attrs.field(default="", validator=is_host, metadata={LATER: True})


def release_problem(host: PeerIdentity) -> str:
    """Return why a host is too old to run in one cluster with this release, or an empty string."""
    if not is_outdated(host.version):
        return ""
    return (
        f"{OUTDATED_HOST_ERROR}: host {host.host_id:.8} runs a release before {PREVIOUS_RELEASE}. Stop the "
        "older hosts and start them with the newer release, or upgrade all hosts one release at a time"
    )


_is_nonce = and_(instance_of(bytes), min_len(NONCE_BYTES), max_len(NONCE_BYTES))


@message_class
@attrs.frozen(kw_only=True)
class GuestCall:
    """The first message from a client that authenticates by password."""

    wire_name = "GuestCall"

    share: bytes = attrs.field(validator=max_len(SHARE_BYTES_MAX))


@message_class
@attrs.frozen(kw_only=True)
class GuestAnswer:
    """The reply to `GuestCall`. The normal handshake follows, starting with `PeerCall`."""

    wire_name = "GuestAnswer"

    share: bytes = attrs.field(validator=max_len(SHARE_BYTES_MAX))


@message_class
@attrs.frozen(kw_only=True)
class PeerCall:
    """The client's hello: its identity and nonce."""

    wire_name = "PeerCall"

    me: PeerIdentity
    nonce: bytes = attrs.field(validator=_is_nonce)


@message_class
@attrs.frozen(kw_only=True)
class PeerChallenge:
    """The reply to `PeerCall`, sent before any authentication."""

    wire_name = "PeerChallenge"

    nonce: bytes = attrs.field(validator=_is_nonce)


@message_class
@attrs.frozen(kw_only=True)
class PeerProof:
    """An HMAC of the transcript so far, proving that the sender knows the secret."""

    wire_name = "PeerProof"

    proof: bytes


@message_class
@attrs.frozen(kw_only=True)
class PeerWelcome:
    """The reply to an authenticated client, followed by the server's own proof."""

    wire_name = "PeerWelcome"

    me: PeerIdentity


@message_class
@attrs.frozen(kw_only=True)
class PeerRefused:
    """The reply to a rejected client. The connection is then closed."""

    wire_name = "PeerRefused"

    reason: str = attrs.field(validator=max_len(500))


class Exchange(Protocol):
    """One side of a :class:`~pycluster.bus.peers.password_exchange.PasswordExchange`."""

    share: bytes

    def derive_secret(self, share: bytes) -> str:
        """Derive the shared secret from the peer's share."""


class FrameSigner:
    """Computes sequence-numbered MACs for one direction of a connection."""

    def __init__(self, key: bytes) -> None:
        # Copying a keyed context costs less than setting up a new one for each frame.
        self._keyed = hmac.new(key, digestmod="sha256")
        self._sequence = 0

    def next_mac(self, body: bytes) -> bytes:
        """Return the MAC for `body` and advance the sequence number."""
        mac = self._keyed.copy()
        mac.update(self._sequence.to_bytes(8, "big") + body)
        self._sequence += 1
        return mac.digest()[:MAC_BYTES]


class _Handshake:
    """Handshake logic shared by client and server.

    After the handshake, ``peer`` identifies the other side, :meth:`sign` signs outgoing frames and
    :meth:`next_frame` verifies incoming ones. Frames are authenticated but not encrypted; only data passed
    through :meth:`encrypt` is confidential.
    """

    def __init__(self, secret: str, nonce: bytes) -> None:
        self._secrets = secrets_of(secret)
        self._secret = self._secrets[0].encode()
        self._nonce = nonce
        self._decoder = FrameDecoder(bytes_max=UNAUTHENTICATED_FRAME_BYTES_MAX)
        self._transcript = sha256()
        self._send_signer: FrameSigner | None = None
        self._receive_signer: FrameSigner | None = None
        self._encryption_key = b""
        self.peer: PeerIdentity | None = None

    @property
    def buffered_bytes(self) -> int:
        """The number of buffered bytes of an incomplete frame."""
        return self._decoder.buffered_bytes

    def sign(self, frame: bytes) -> bytes:
        """Add the MAC to a frame produced by :func:`encode_frame`."""
        assert self._send_signer is not None, "cannot send frames before the handshake completes"
        body = frame[HEADER_BYTES:]
        return (MAC_BYTES + len(body)).to_bytes(HEADER_BYTES, "big") + self._send_signer.next_mac(body) + body

    def receive(self, data: bytes) -> None:
        """Buffer bytes received after the handshake."""
        self._decoder.feed(data)

    def next_frame(self) -> dict[str, Any] | None:
        """Verify and decode the next complete frame, or return None if more bytes are needed.

        Raises:
            PeerError: the MAC is invalid, so the frame is forged or out of sequence.
            FrameError: the frame is malformed.
        """
        assert self._receive_signer is not None, "cannot read frames before the handshake completes"
        signed = self._decoder.next_body()
        if signed is None:
            return None
        mac, body = signed[:MAC_BYTES], signed[MAC_BYTES:]
        if not hmac.compare_digest(mac, self._receive_signer.next_mac(body)):
            raise PeerError("invalid frame MAC: the frame is forged or out of sequence")
        return decode_body(body)

    def encrypt(self, text: str) -> bytes:
        """Encrypt `text` for the peer."""
        nonce = os.urandom(ENCRYPTION_NONCE_BYTES)
        return nonce + ChaCha20Poly1305(self._encryption_key).encrypt(nonce, text.encode(), None)

    def decrypt(self, ciphertext: bytes) -> str:
        """Decrypt text encrypted by the peer. Raises `PeerError` on failure."""
        nonce, data = ciphertext[:ENCRYPTION_NONCE_BYTES], ciphertext[ENCRYPTION_NONCE_BYTES:]
        try:
            return ChaCha20Poly1305(self._encryption_key).decrypt(nonce, data, None).decode()
        except (InvalidTag, ValueError) as exc:
            raise PeerError("cannot decrypt the data sent by the peer") from exc

    def _expect[M](self, kind: type[M]) -> M | None:
        """Return the next message, which must be of type `kind`, or None if it is incomplete."""
        return cast(M | None, self._expect_one_of(kind))

    def _expect_one_of(self, *kinds: type) -> object | None:
        """Return the next message, which must be one of `kinds`, or None if it is incomplete."""
        try:
            body = self._decoder.next_body()
            if body is None:
                return None
            message = decode(decode_body(body))
        except (FrameError, MessageError) as exc:
            raise PeerError(f"the peer does not speak the bus protocol ({exc})") from exc
        if isinstance(message, PeerRefused):
            raise _REFUSALS[message.reason]() if message.reason in _REFUSALS else PeerError(message.reason)
        if not isinstance(message, kinds):
            raise PeerError(f"the peer sent {type(message).__name__} instead of {kinds[0].__name__}")
        self._transcript.update(body)
        return message

    def _use_secret(self, secret: str) -> None:
        """Use this secret for the rest of the handshake."""
        self._secrets, self._secret = [secret], secret.encode()

    def _encode_and_record(self, message: object) -> bytes:
        frame = encode_frame(encode(message))
        self._transcript.update(frame[HEADER_BYTES:])
        return frame

    def _make_proof(self) -> bytes:
        return self._encode_and_record(PeerProof(proof=self._derive_key("proof")))

    def _verify_proof(self) -> bool:
        """Return whether the peer's proof has arrived. Raises `PeerError` if the proof is invalid."""
        transcript = self._transcript.copy()
        message = self._expect(PeerProof)
        if message is None:
            return False
        for secret in self._secrets:
            self._secret = secret.encode()
            if hmac.compare_digest(message.proof, self._derive_key("proof", transcript.digest())):
                return True
        raise WrongSecretError

    def _derive_key(self, purpose: str, transcript: bytes = b"") -> bytes:
        """Derive a key or proof from the secret and the transcript."""
        context = f"pycluster {purpose} ".encode() + (transcript or self._transcript.digest())
        return hmac.digest(self._secret, context, "sha256")

    def _start_session(self, peer: PeerIdentity, *, send_label: str, receive_label: str) -> None:
        self._send_signer, self._receive_signer = (
            FrameSigner(self._derive_key(send_label)),
            FrameSigner(self._derive_key(receive_label)),
        )
        self._encryption_key = self._derive_key("hiding")
        self._decoder.bytes_max = FRAME_BYTES_MAX + MAC_BYTES
        self.peer = peer


class ClientHandshake(_Handshake):
    """The client side. Send :meth:`begin`, then the output of :meth:`feed`, until ``peer`` is set.

    If ``exchange`` is given, the client authenticates by password and derives the secret from the exchange.
    """

    def __init__(
        self, identity: PeerIdentity, secret: str, nonce: bytes, exchange: Exchange | None = None
    ) -> None:
        super().__init__(secret, nonce)
        self._identity = identity
        self._exchange = exchange
        self._proof_sent = False
        self._welcome: PeerWelcome | None = None

    def begin(self) -> bytes:
        """Return the first bytes to send."""
        if self._exchange is not None:
            return self._encode_and_record(GuestCall(share=self._exchange.share))
        return self._encode_and_record(PeerCall(me=self._identity, nonce=self._nonce))

    def feed(self, data: bytes) -> bytes:
        """Process a chunk of received bytes and return the bytes to send, which may be empty.

        Raises:
            PeerError: the server does not know the secret, or rejects this host.
        """
        self._decoder.feed(data)
        if self._exchange is not None:
            reply = self._expect(GuestAnswer)
            if reply is None:
                return b""
            self._use_secret(self._exchange.derive_secret(reply.share))
            self._exchange = None
            return self.begin()
        if not self._proof_sent:
            if self._expect(PeerChallenge) is None:
                return b""
            self._proof_sent = True
            return self._make_proof()
        if self._welcome is None:
            self._welcome = self._expect(PeerWelcome)
        if self._welcome is not None and self._verify_proof():
            self._start_session(self._welcome.me, send_label="from caller", receive_label="from callee")
        return b""


class ServerHandshake(_Handshake):
    """The server side. Send the output of :meth:`feed` until :attr:`client` is set.

    The client is then authenticated and waits for :meth:`welcome` or :meth:`refuse`. If
    :attr:`password_share` is set first, call :meth:`finish_password_exchange`.
    """

    def __init__(self, identity: PeerIdentity, secret: str, nonce: bytes) -> None:
        super().__init__(secret, nonce)
        self._identity = identity
        self._hello: PeerCall | None = None
        self.client: PeerIdentity | None = None
        self.password_share: bytes | None = None
        """The SPAKE2 share of a client that authenticates by password."""
        self.uses_password = False

    @property
    def has_received_hello(self) -> bool:
        """Whether the client has sent a valid hello, and can therefore be sent a rejection reason."""
        return self._hello is not None or self.password_share is not None

    @property
    def is_first_contact(self) -> bool:
        """Whether the client has sent a hello that names no cluster."""
        return self._hello is not None and self._hello.me.cluster_id is None

    def feed(self, data: bytes) -> bytes:
        """Process a chunk of received bytes and return the bytes to send, which may be empty.

        Raises:
            PeerError: the client is not a bus, belongs to another cluster, or does not know the secret.
        """
        self._decoder.feed(data)
        if self._hello is None:
            message = self._expect_one_of(PeerCall, GuestCall)
            if isinstance(message, GuestCall) and self.password_share is None:
                self.password_share = message.share
            elif isinstance(message, PeerCall):
                self._hello, claimed = message, message.me.cluster_id
                if message.me.bus_port and claimed is not None and claimed != self._identity.cluster_id:
                    raise OtherClusterError(claimed)
                return self._encode_and_record(PeerChallenge(nonce=self._nonce))
            elif message is not None:
                raise PeerError("the peer started the password exchange twice")
            return b""
        if self._verify_proof():
            self.client = self._hello.me
        return b""

    def finish_password_exchange(self, share: bytes, secret: str) -> bytes:
        """Continue with the secret derived from the password exchange, and return the bytes to send."""
        self.uses_password = True
        self._use_secret(secret)
        return self._encode_and_record(GuestAnswer(share=share))

    def welcome(self) -> bytes:
        """Complete the handshake and return the bytes that accept the client."""
        assert self.client is not None, "only an authenticated client can be accepted"
        reply = self._encode_and_record(PeerWelcome(me=self._identity)) + self._make_proof()
        self._start_session(self.client, send_label="from callee", receive_label="from caller")
        return reply

    def refuse(self, reason: str) -> bytes:
        """Return the bytes that reject the client with `reason`."""
        return self._encode_and_record(PeerRefused(reason=reason))
