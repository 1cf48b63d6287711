"""Writes a first corpus: valid inputs that a fuzzer would take long to find. seeds.py FOLDER"""

import gzip
import struct
import sys
from pathlib import Path

NOW_MS = 1_700_000_000_000


def batch(codec, compress):
    # Attributes, timestamp delta, offset delta, the key "k", the value "v", and the header "h" without a value.
    bodies = [bytes([0, 0, 2 * delta]) + b"\x02k\x02v\x02\x02h\x01" for delta in range(3)]
    records = b"".join(bytes([2 * len(body)]) + body for body in bodies)
    return b"\0" + struct.pack(">hiqqqhii", codec, 2, NOW_MS, NOW_MS, -1, -1, -1, 3) + compress(records)


def snappy(data):
    return bytes([len(data), (len(data) - 1) << 2]) + data


def xerial(data):
    return b"\x82SNAPPY\0" + struct.pack(">iii", 1, 1, len(snappy(data))) + snappy(data)


def lz4(data):
    return bytes.fromhex("04224d18604082") + struct.pack("<I", len(data) | 1 << 31) + data + bytes(4)


def zstd(data):
    return bytes.fromhex("28b52ffd20") + bytes([len(data)]) + struct.pack("<I", len(data) << 3 | 1)[:3] + data


def headers(flags, block):
    return b"\x40" + struct.pack(">I", len(block))[1:] + bytes([1, flags, 0, 0, 0, 1]) + block


SEEDS = {
    "kafka_frames": [
        struct.pack(">hhih", key, version, 1, -1) + bytes(64) for key in range(82) for version in (0, 3, 6, 12)
    ],
    "hpack": [
        headers(4, b"\x41\x07a:1,b:2"),
        headers(4, b"\x40\x0a:authority\x07a:1,b:2"),
        headers(0x2C, b"\x01" + bytes(5) + b"\x41\x86\x1d\xc0\xfd\x47\x70\x5f\0"),
    ],
    "sasl": [
        b"\0\0user\0password",
        b"\1n,,n=user,r=abc\xffc=biws,r=abc,p=AAAA",
        b"\2n,a=user,n=user,r=abc,x=y\xffc=biws,r=abc,p=AAAA",
        b"\3n,,\1host=a\1auth=Bearer e30.e30.AA\1\1\xff\1",
        b'\4{"alg":"EdDSA","kid":"a","crit":["b"],"typ":"JWT"}\xff{}',
        b'\5{"iss":"issuer","aud":["ottla"],"sub":"anna","exp":1800000000,"nbf":1.5,"iat":1}',
        b'\6{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB","use":"sig"},{"kty":"EC","crv":"P-256","x":"AA","y":"AA"}]}',
    ],
    "batches": [batch(*it) for it in [(0, bytes), (1, gzip.compress), (2, snappy), (2, xerial), (3, lz4), (4, zstd)]],
}

for target, seeds in SEEDS.items():
    folder = Path(sys.argv[1], target)
    folder.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(seeds):
        (folder / f"seed-{number}").write_bytes(seed)
