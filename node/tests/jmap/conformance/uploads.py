"""Messages with large parts."""

from harness.jmapclient import message


def multipart(*parts, boundary="b"):
    """A message of some (type, transfer encoding, encoded body)."""
    template = "--{}\nContent-Type: {}\nContent-Transfer-Encoding: {}\n\n{}\n"
    body = "".join(template.format(boundary, kind, encoding, data.decode()) for kind, encoding, data in parts)
    return message(body=f"{body}--{boundary}--", headers={"Content-Type": f"multipart/mixed; boundary={boundary}"})
