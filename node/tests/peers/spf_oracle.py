"""Asks pyspf. Reads a zone and cases as JSON, and prints the results and the zone. It needs Debian's Python.

A name below `any.test` gets its records when pyspf asks for it. So another verifier finds them only if it expands
macros to the same name.
"""

import json
import sys

import spf


def main():
    zone, cases = json.load(sys.stdin)

    def lookup(name, kind, *_):
        owner = name.lower()
        if owner.endswith(".any.test"):
            zone[owner] = zone["any.test"]
        if owner == "broken.test":
            raise spf.TempError("SERVFAIL")
        convert = {"TXT": lambda text: [text.encode()], "MX": lambda host: (10, host)}.get(kind, str)
        return [((name, kind), convert(value)) for value in zone.get(owner, {}).get(kind, [])]

    spf.DNSLookup = lookup
    json.dump([[spf.check2(*case) for case in cases], zone], sys.stdout)


if __name__ == "__main__":
    main()
