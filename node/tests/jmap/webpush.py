"""The receiving side of Web Push encryption (RFC 8291), with that RFC's example keys, and of VAPID (RFC 8292)."""

import base64
import hmac
import json
import re
import subprocess
import time

from testsite import need

KEYS = {
    "p256dh": "BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcxaOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4",
    "auth": "BTBZMqHH6r4Tts7J_aSIgg",
}
PRIVATE_KEY = "q1dXpw3UpT5VOmu_cf_v6ih07Aems3njxI-JWgLcM94"
EXAMPLE = (
    "DGv6ra1nlYgDCS1FRnbzlwAAEABBBP4z9KsN6nGRTbVYI_c7VJSPQTBtkgcy27mlmlMoZIIgDll6e3vCYLocInmYWAmS6TlzAC8wEqKK6PBru3jl7A_"
    "yl95bQpu6cVPTpK4Mqgkf1CXztLVBSt2Ks3oZwbuwXPXLWyouBWLVWGNWQexSgSxsj_Qulcy4a-fN"
)
# Python's standard library has neither ECDH nor AES.
AGREE = """const ecdh = crypto.createECDH('prime256v1');
ecdh.setPrivateKey(input[0]);
process.stdout.write(ecdh.computeSecret(input[1]));"""
OPEN = """const cipher = crypto.createDecipheriv('aes-128-gcm', input[0], input[1]).setAuthTag(input[3]);
process.stdout.write(Buffer.concat([cipher.update(input[2]), cipher.final()]));"""
VERIFY = """const [x, y] = [1, 33].map(at => input[0].subarray(at, at + 32).toString('base64url'));
const key = {key: {kty: 'EC', crv: 'P-256', x, y}, format: 'jwk', dsaEncoding: 'ieee-p1363'};
process.stdout.write(String(crypto.verify('sha256', input[1], key, input[2])));"""


def decode(text):
    return base64.urlsafe_b64decode(text + "==")


def decrypt(body):
    salt, sizes, sender, record = body[:16], body[16:21], body[21:86], body[86:]
    assert sizes == b"\0\0\x10\0\x41" and len(body) <= 4096
    shared = node(AGREE, decode(PRIVATE_KEY), sender)
    secret = derive(decode(KEYS["auth"]), shared, b"WebPush: info\0" + decode(KEYS["p256dh"]) + sender)
    key, nonce = (derive(salt, secret, b"Content-Encoding: %s\0" % name) for name in (b"aes128gcm", b"nonce"))
    padded = node(OPEN, key[:16], nonce[:12], record[:-16], record[-16:])
    assert padded.endswith(b"\2")
    return padded[:-1]


def verify_vapid(authorization, key, origin):
    """Checks the field as a push service does (RFC 8292 4.2), with OpenSSL. Returns the token's claims."""
    found = re.fullmatch(r"vapid t=([\w-]+)\.([\w-]+)\.([\w-]+), k=([\w-]+)", authorization)
    header, claims, signature, named = found.groups()
    assert named == key and len(decode(key)) == 65 and decode(key)[0] == 4, authorization
    assert node(VERIFY, decode(key), f"{header}.{claims}".encode(), decode(signature)) == b"true", authorization
    assert json.loads(decode(header)) == {"typ": "JWT", "alg": "ES256"}
    claims = json.loads(decode(claims))
    assert claims["aud"] == origin and 3600 < claims["exp"] - time.time() < 86400, claims
    return claims


def derive(salt, secret, info):
    return hmac.digest(hmac.digest(salt, secret, "sha256"), info + b"\1", "sha256")


def node(script, *inputs):
    prelude = "const crypto = require('crypto'), input = process.argv.slice(1).map(hex => Buffer.from(hex, 'hex'));"
    return subprocess.check_output([need("node"), "-e", f"{{{prelude}{script}}}", *(data.hex() for data in inputs)])
