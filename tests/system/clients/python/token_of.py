"""Signs tokens (JWT) as an identity provider does, and writes its public keys:

    token_of.py keys FILE             makes a key, writes the public keys to FILE and the private one
                                      beside it
    token_of.py token FILE CLAIMS     prints a token with these claims, in JSON; `alg` chooses another
                                      algorithm"""

import json
import sys
import time
from pathlib import Path

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec


def make_keys(file):
    key = ec.generate_private_key(ec.SECP256R1())
    public = json.loads(jwt.algorithms.ECAlgorithm.to_jwk(key.public_key()))
    Path(file).write_text(json.dumps({"keys": [public | {"kid": "one", "use": "sig"}]}))
    secret = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8,
                               serialization.NoEncryption())
    Path(f"{file}.key").write_bytes(secret)


def token(file, claims):
    claims = {"exp": int(time.time()) + 600} | json.loads(claims)
    algorithm = claims.pop("alg", "ES256")
    key = "" if algorithm == "none" else Path(f"{file}.key").read_bytes()
    return jwt.encode(claims, key, algorithm=algorithm, headers={"kid": "one"})


if __name__ == "__main__":
    if sys.argv[1] == "keys":
        make_keys(sys.argv[2])
    else:
        print(token(sys.argv[2], sys.argv[3]))
