"""TLS, SCRAM and ACLs: the settings of nodes and of their clients."""

import base64
import hashlib
import hmac
import secrets
from collections.abc import Generator
from functools import cache
from pathlib import Path

from disk_waits.disks import prepare

from . import wire

USER, PASSWORD, MECHANISM = "app", "the-password-of-the-benchmark", "SCRAM-SHA-512"
derive_key = cache(hashlib.pbkdf2_hmac)


def create_certificate(directory: Path) -> Path:
    """Creates one self-signed certificate for all nodes, and their keystore beside it."""
    key, certificate = directory / "key.pem", directory / "ca.pem"
    prepare(
        *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"),
        *("-nodes", "-subj", "/CN=node", "-addext", "subjectAltName=IP:127.0.0.1"),
        *("-addext", "basicConstraints=critical,CA:FALSE", "-keyout", key, "-out", certificate),
    )
    (directory / "node.pem").write_text(key.read_text() + certificate.read_text())
    return certificate


def node_settings(certificate: Path) -> dict[str, object]:
    """Clients use SASL_SSL, and nodes mTLS. PLAINTEXT is only for the setup."""
    login = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    protocols = "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,REPLICATION:SSL,CONTROLLER:SSL"
    return {
        "listener.security.protocol.map": protocols,
        "inter.broker.listener.name": "REPLICATION",
        "listener.name.replication.ssl.client.auth": "required",
        "listener.name.controller.ssl.client.auth": "required",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": certificate.with_name("node.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": certificate,
        "sasl.enabled.mechanisms": MECHANISM,
        f"listener.name.sasl_ssl.{MECHANISM.lower()}.sasl.jaas.config": login,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:CN=node",
    }


def librdkafka_settings(certificate: Path) -> dict[str, object]:
    return {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(certificate),
        "sasl.mechanism": MECHANISM,
        "sasl.username": USER,
        "sasl.password": PASSWORD,
    }


def acls(prefix: str, count: int) -> list[wire.Acl]:
    """Returns `count` ACLs of other users, and those that give names with `prefix` to ours."""
    patterns = (wire.LITERAL, wire.PREFIXED)
    others = [
        (wire.TOPIC, f"other-{it}-", patterns[it % 2], f"user-{it % 100}") for it in range(count)
    ]
    kinds = (wire.TOPIC, wire.GROUP, wire.TRANSACTIONAL_ID)
    return others + [(kind, prefix, wire.PREFIXED, USER) for kind in kinds]


def scram_messages() -> Generator[bytes, bytes]:
    """Yields the client's two messages of RFC 5802, and receives the server's first between."""
    first = f"n={USER},r={secrets.token_hex(12)}".encode()
    challenge = yield b"n,," + first
    fields = dict(it.split(b"=", 1) for it in challenge.split(b","))
    salt, iterations = base64.b64decode(fields[b"s"]), int(fields[b"i"])
    salted = derive_key("sha512", PASSWORD.encode(), salt, iterations)
    key, final = hmac.digest(salted, b"Client Key", "sha512"), b"c=biws,r=" + fields[b"r"]
    signed = b",".join([first, challenge, final])
    signature = hmac.digest(hashlib.sha512(key).digest(), signed, "sha512")
    proof = bytes(left ^ right for left, right in zip(key, signature, strict=True))
    yield final + b",p=" + base64.b64encode(proof)
