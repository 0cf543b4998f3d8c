#!/usr/bin/env python3
"""Makes what nodes and clients log in with, in the current directory: certificates, each with its
key in one file, a signed token with the key set that checks it, and a forged one."""

import base64
import json
import subprocess
import time

KEY = ["-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
# What `openssl ca` wants; only it makes certificates that have expired.
SETTINGS = """
[ca]
default_ca = signer
[signer]
database = index
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = sha256
policy = subject
[subject]
commonName = supplied
[names]
subjectAltName = IP:127.0.0.1
"""


def openssl(*arguments: str, text: str = "") -> bytes:
    command = ["openssl", *arguments]
    return subprocess.run(command, input=text.encode(), check=True, capture_output=True).stdout


def authority(name: str) -> None:
    openssl(
        "req",
        "-x509",
        *KEY,
        "-days",
        "2",
        "-subj",
        f"/CN={name}",
        "-keyout",
        f"{name}.key",
        "-out",
        f"{name}.pem",
    )


def certificate(
    name: str, subject: str, signer: str = "authority", years: tuple[int, int] = (-1, 1)
) -> None:
    this_year = time.gmtime().tm_year
    begin, end = [f"{this_year + year}0101000000Z" for year in years]
    openssl("req", *KEY, "-subj", f"/CN={subject}", "-keyout", f"{name}.key", "-out", "request")
    signed = openssl(
        "ca",
        "-batch",
        "-notext",
        "-config",
        "settings",
        "-extensions",
        "names",
        "-cert",
        f"{signer}.pem",
        "-keyfile",
        f"{signer}.key",
        "-in",
        "request",
        "-startdate",
        begin,
        "-enddate",
        end,
    )
    with open(f"{name}.key", "rb") as key, open(f"{name}.pem", "wb") as both:
        both.write(key.read() + signed)


def encode(data: object) -> str:
    data = data if isinstance(data, bytes) else json.dumps(data).encode()
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def tokens(subject: str) -> None:
    openssl("genrsa", "-out", "issuer.key", "2048")
    modulus = openssl("rsa", "-in", "issuer.key", "-noout", "-modulus").decode().split("=")[1]
    key = {
        "kty": "RSA",
        "kid": "1",
        "alg": "RS256",
        "use": "sig",
        "e": "AQAB",
        "n": encode(bytes.fromhex(modulus.strip())),
    }
    with open("keys.json", "w", encoding="ascii") as keys:
        json.dump({"keys": [key]}, keys)
    now = int(time.time())
    claims = {
        "iss": "https://id.example",
        "aud": "kafka",
        "sub": subject,
        "scope": "kafka",
        "iat": now,
        "exp": now + 3600,
    }
    signed = f"{encode({'alg': 'RS256', 'kid': '1'})}.{encode(claims)}"
    signature = openssl("dgst", "-sha256", "-sign", "issuer.key", text=signed)
    for name, written in [("token", signature), ("forged", signature[::-1])]:
        with open(name, "w", encoding="ascii") as file:
            file.write(f"{signed}.{encode(written)}")


with open("settings", "w", encoding="ascii") as settings, open("index", "w", encoding="ascii"):
    settings.write(SETTINGS)
authority("authority")
authority("stranger")
certificate("node", "node")
certificate("alice", "alice")
certificate("foreign", "alice", signer="stranger")
certificate("expired", "alice", years=(-2, -1))
tokens("alice")
