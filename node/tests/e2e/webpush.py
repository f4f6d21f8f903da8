"""The receiving side of Web Push encryption (RFC 8291), with the keys of that RFC's example."""

import base64
import hmac
import subprocess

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


def derive(salt, secret, info):
    return hmac.digest(hmac.digest(salt, secret, "sha256"), info + b"\1", "sha256")


def node(script, *inputs):
    prelude = "const crypto = require('crypto'), input = process.argv.slice(1).map(hex => Buffer.from(hex, 'hex'));"
    return subprocess.check_output([need("node"), "-e", f"{{{prelude}{script}}}", *(data.hex() for data in inputs)])
