"""Issues service tickets with the keys of the test's own realm, and presents them to a broker (RFC 4120, RFC 4121).

A KDC does not issue expired or malformed tickets on request. The ciphers are those of MIT's libk5crypto.
"""

import ctypes
import os
import struct
import time
from dataclasses import dataclass

from kdc import REALM, Kdc

from harness.sasl import Send

KERBEROS_OID = bytes.fromhex("06092a864886f712010202")
CHECKSUM_TYPES = {17: 15, 18: 16, 19: 19, 20: 20}
KEY_BYTES = {17: 16, 18: 32, 19: 16, 20: 32}
USAGE_TICKET, USAGE_AUTHENTICATOR, USAGE_BROKER_TOKEN, USAGE_CLIENT_TOKEN = 2, 11, 22, 24
POSTDATED_AND_INVALID = 0x0300_0000
MUTUAL_REQUIRED = 0x2000_0000
# No channel bindings; integrity and confidentiality are available.
GSS_CHECKSUM_TYPE, GSS_FLAGS, GSS_MUTUAL_FLAG = 0x8003, 0x30, 0x02
NO_SECURITY_LAYER = b"\x01\0\0\0"
SEQUENCE_NUMBER = 4711


@dataclass(frozen=True)
class Ticket:
    """A ticket and its authenticator. Times are in seconds from now."""

    client: str = f"alice@{REALM}"
    service: str = "kafka/localhost"
    encryption_type: int = 18
    start_s: int = -60
    end_s: int = 3600
    flags: int = 0
    # Each of these replaces the correct value.
    key_version: int | None = None
    service_key: bytes | None = None
    authenticator_client: str | None = None
    authenticator_key: bytes | None = None
    last_token_key: bytes | None = None
    clock_s: int = 0
    is_mutual: bool = False
    # The client's choice of a security layer, followed by an authorization ID.
    choice: bytes = NO_SECURITY_LAYER


class Login:
    """The client's side of one exchange. Calling it a second time replays the same authenticator."""

    def __init__(self, kdc: Kdc, ticket: Ticket = Ticket()) -> None:
        self.ticket, self.ciphers = ticket, Ciphers(kdc, ticket.encryption_type)
        self.session_key = os.urandom(KEY_BYTES[ticket.encryption_type])
        options = flags(MUTUAL_REQUIRED if ticket.is_mutual else 0)
        request = message(14, {0: integer(5), 1: integer(14), 2: options, 3: self._ticket(kdc), 4: self._proof()})
        self.first_token = der(0x60, KERBEROS_OID, b"\x01\0", request)

    def __call__(self, send: Send) -> None:
        send(self.last_token(send))

    def last_token(self, send: Send) -> bytes:
        """Sends every token but the last, which it returns. Verifies the broker's offer of security layers."""
        offer = send(self.first_token)
        if self.ticket.is_mutual:
            assert KERBEROS_OID + b"\x02\0" in offer, "the broker sent no AP-REP"
            offer = send(b"")
        assert offer == self._wrap(self.session_key, USAGE_BROKER_TOKEN, offer[8:16], b"\x01\x01\0\0"), offer.hex()
        key = self.ticket.last_token_key or self.session_key
        return self._wrap(key, USAGE_CLIENT_TOKEN, struct.pack(">q", SEQUENCE_NUMBER), self.ticket.choice)

    def _ticket(self, kdc: Kdc) -> bytes:
        it, (client, realm) = self.ticket, self.ticket.client.rsplit("@", 1)
        content = message(3, {
            0: flags(it.flags), 1: typed(it.encryption_type, self.session_key), 2: text(realm), 3: name(client),
            4: typed(1, b""), 5: instant(min(it.start_s, 0)), 6: instant(it.start_s), 7: instant(it.end_s)})
        version, key = kdc.key(it.service, it.encryption_type)
        version = version if it.key_version is None else it.key_version
        cipher = self.ciphers.encrypt(it.service_key or key, USAGE_TICKET, content)
        encrypted = fields({0: integer(it.encryption_type), 1: integer(version), 2: der(0x04, cipher)})
        return message(1, {0: integer(5), 1: text(REALM), 2: name(it.service), 3: encrypted})

    def _proof(self) -> bytes:
        it = self.ticket
        client, realm = (it.authenticator_client or it.client).rsplit("@", 1)
        checksum = struct.pack("<i16xi", 16, GSS_FLAGS | (GSS_MUTUAL_FLAG if it.is_mutual else 0))
        content = message(2, {
            0: integer(5), 1: text(realm), 2: name(client), 3: typed(GSS_CHECKSUM_TYPE, checksum),
            4: integer(time.time_ns() // 1000 % 1_000_000), 5: instant(it.clock_s), 7: integer(SEQUENCE_NUMBER)})
        cipher = self.ciphers.encrypt(it.authenticator_key or self.session_key, USAGE_AUTHENTICATOR, content)
        return fields({0: integer(it.encryption_type), 2: der(0x04, cipher)})

    def _wrap(self, key: bytes, usage: int, sequence: bytes, payload: bytes) -> bytes:
        prefix = bytes([5, 4, usage == USAGE_BROKER_TOKEN, 0xff])
        checksum = self.ciphers.checksum(key, usage, payload + prefix + bytes(4) + sequence)
        return prefix + struct.pack(">hh", len(checksum), 0) + sequence + payload + checksum


class Data(ctypes.Structure):
    """`krb5_data`."""

    _fields_ = [("magic", ctypes.c_int32), ("length", ctypes.c_uint), ("bytes", ctypes.c_char_p)]


class TypedData(ctypes.Structure):
    """`krb5_keyblock` and `krb5_checksum`."""

    _fields_ = [("magic", ctypes.c_int32), ("type", ctypes.c_int32), ("length", ctypes.c_uint),
                ("bytes", ctypes.POINTER(ctypes.c_char))]


class EncryptedData(ctypes.Structure):
    """`krb5_enc_data`."""

    _fields_ = [("magic", ctypes.c_int32), ("type", ctypes.c_int32), ("version", ctypes.c_uint), ("cipher", Data)]


class Ciphers:
    """Encryption and checksums of one encryption type."""

    def __init__(self, kdc: Kdc, encryption_type: int) -> None:
        ctypes.CDLL(str(kdc.packages.find("usr/lib/*/libkrb5support.so.0")))
        self.library = ctypes.CDLL(str(kdc.packages.find("usr/lib/*/libk5crypto.so.3")))
        self.type = encryption_type

    def encrypt(self, key: bytes, usage: int, plain: bytes) -> bytes:
        buffer = ctypes.create_string_buffer(len(plain) + 64)
        result = EncryptedData(cipher=Data(0, len(buffer), ctypes.cast(buffer, ctypes.c_char_p)))
        given = ctypes.byref(Data(0, len(plain), plain))
        assert self.library.krb5_c_encrypt(None, self._key(key), usage, None, given, ctypes.byref(result)) == 0
        return buffer.raw[:result.cipher.length]

    def checksum(self, key: bytes, usage: int, plain: bytes) -> bytes:
        result, kind, given = TypedData(), CHECKSUM_TYPES[self.type], ctypes.byref(Data(0, len(plain), plain))
        assert self.library.krb5_c_make_checksum(None, kind, self._key(key), usage, given, ctypes.byref(result)) == 0
        return ctypes.string_at(result.bytes, result.length)

    def _key(self, key: bytes) -> object:
        return ctypes.byref(TypedData(0, self.type, len(key), ctypes.create_string_buffer(key)))


def der(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    size = len(content).to_bytes(max(1, (len(content).bit_length() + 7) // 8), "big")
    return bytes([tag]) + (size if len(content) < 128 else bytes([0x80 | len(size)]) + size) + content


def fields(values: dict[int, bytes]) -> bytes:
    return der(0x30, *(der(0xa0 | number, value) for number, value in values.items()))


def message(number: int, values: dict[int, bytes]) -> bytes:
    return der(0x60 | number, fields(values))


def integer(value: int) -> bytes:
    return der(0x02, value.to_bytes(value.bit_length() // 8 + 1, "big"))


def flags(value: int) -> bytes:
    return der(0x03, b"\0", value.to_bytes(4, "big"))


def text(value: str) -> bytes:
    return der(0x1b, value.encode())


def instant(from_now_s: int) -> bytes:
    return der(0x18, time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + from_now_s)).encode())


def typed(kind: int, value: bytes) -> bytes:
    return fields({0: integer(kind), 1: der(0x04, value)})


def name(value: str) -> bytes:
    return fields({0: integer(1), 1: der(0x30, *map(text, value.split("/")))})
