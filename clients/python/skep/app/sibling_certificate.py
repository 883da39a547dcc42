"""Makes the self-signed certificate of siblings.py, which the standard library cannot do.

Only the instance itself trusts the certificate, and its connections stay on the loopback. The key
signs once here, with ECDSA on the curve P-256 (FIPS 186-4). RFC 5280 and RFC 5915 have the formats.
"""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import secrets

_PRIME = 2**256 - 2**224 + 2**192 + 2**96 - 1
_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_GENERATOR = (
    0x6B17D1F2E12C4247F8BCE6E563A440F277037D812DEB33A0F4A13945D898C296,
    0x4FE342E2FE1A7F9B8EE7EB4A7C0F9E162BCE33576B315ECECBB6406837BF51F5,
)

# Object identifiers, in DER.
_EC_PUBLIC_KEY = bytes.fromhex("06072a8648ce3d0201")
_P256 = bytes.fromhex("06082a8648ce3d030107")
_ECDSA_WITH_SHA256 = bytes.fromhex("06082a8648ce3d040302")
_COMMON_NAME = bytes.fromhex("0603550403")
_SUBJECT_ALT_NAME = bytes.fromhex("0603551d11")
_BASIC_CONSTRAINTS = bytes.fromhex("0603551d13")

# Tags of DER. The last four are specific to their context.
_INTEGER, _BIT_STRING, _OCTET_STRING, _UTF8_STRING = 0x02, 0x03, 0x04, 0x0C
_UTC_TIME, _GENERALIZED_TIME, _SEQUENCE, _SET = 0x17, 0x18, 0x30, 0x31
_DNS_NAME, _IP_ADDRESS, _FIELD_0, _FIELD_3 = 0x82, 0x87, 0xA0, 0xA3


def _add(a: tuple[int, int], b: tuple[int, int]) -> tuple[int, int]:
    if a == b:
        slope = (3 * a[0] ** 2 - 3) * pow(2 * a[1], -1, _PRIME)
    else:
        slope = (b[1] - a[1]) * pow(b[0] - a[0], -1, _PRIME)
    x = (slope**2 - a[0] - b[0]) % _PRIME
    return x, (slope * (a[0] - x) - a[1]) % _PRIME


def _key_pair() -> tuple[int, tuple[int, int]]:
    secret = 1 + secrets.randbelow(_ORDER - 1)
    point = _GENERATOR
    for bit in f"{secret:b}"[1:]:
        point = _add(point, point)
        if bit == "1":
            point = _add(point, _GENERATOR)
    return secret, point


def _der(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    if len(content) < 0x80:
        return bytes([tag, len(content)]) + content
    size = len(content).to_bytes((len(content).bit_length() + 7) // 8, "big")
    return bytes([tag, 0x80 | len(size)]) + size + content


def _integer(number: int) -> bytes:
    return _der(_INTEGER, number.to_bytes(number.bit_length() // 8 + 1, "big"))


def _signature(secret: int, data: bytes) -> bytes:
    nonce, (x, _) = _key_pair()
    digest = int.from_bytes(hashlib.sha256(data).digest(), "big")
    r = x % _ORDER
    s = pow(nonce, -1, _ORDER) * (digest + r * secret) % _ORDER
    return _der(_SEQUENCE, _integer(r), _integer(s))


def _alt_name(host: str) -> bytes:
    try:
        return _der(_IP_ADDRESS, ipaddress.ip_address(host).packed)
    except ValueError:
        return _der(_DNS_NAME, host.encode())


def _extension(identifier: bytes, *items: bytes) -> bytes:
    return _der(_SEQUENCE, identifier, _der(_OCTET_STRING, _der(_SEQUENCE, *items)))


def _pem(label: str, der: bytes) -> bytes:
    lines = base64.encodebytes(der).decode()
    return f"-----BEGIN {label}-----\n{lines}-----END {label}-----\n".encode()


def make(hosts: list[str]) -> tuple[bytes, bytes]:
    """A certificate that is valid only for these hosts and can sign no other, and its key."""
    secret, (x, y) = _key_pair()
    algorithm = _der(_SEQUENCE, _ECDSA_WITH_SHA256)
    common_name = _der(_SEQUENCE, _COMMON_NAME, _der(_UTF8_STRING, b"Skep instance"))
    name = _der(_SEQUENCE, _der(_SET, common_name))
    begin, end = _der(_UTC_TIME, b"200101000000Z"), _der(_GENERALIZED_TIME, b"99991231235959Z")
    point = _der(_BIT_STRING, b"\0\4", x.to_bytes(32, "big"), y.to_bytes(32, "big"))
    alt_names = _extension(_SUBJECT_ALT_NAME, *map(_alt_name, hosts))
    signed = _der(
        _SEQUENCE,
        _der(_FIELD_0, _integer(2)),  # version 3
        _integer(1 + secrets.randbits(64)),
        algorithm,
        name,
        _der(_SEQUENCE, begin, end),
        name,
        _der(_SEQUENCE, _der(_SEQUENCE, _EC_PUBLIC_KEY, _P256), point),
        _der(_FIELD_3, _der(_SEQUENCE, alt_names, _extension(_BASIC_CONSTRAINTS))),
    )
    signature = _der(_BIT_STRING, b"\0", _signature(secret, signed))
    private = _der(_OCTET_STRING, secret.to_bytes(32, "big"))
    key = _der(_SEQUENCE, _integer(1), private, _der(_FIELD_0, _P256))
    certificate = _der(_SEQUENCE, signed, algorithm, signature)
    return _pem("CERTIFICATE", certificate), _pem("EC PRIVATE KEY", key)
