"""Hooks for schemathesis: name existing objects in half of the requests, so that they get past the first check."""

import functools
import zlib

import schemathesis
from schemathesis.specs.openapi.adapter import responses

DOMAIN = "example.test"
USER = f"user1@{DOMAIN}"
EXISTING = {"domain": DOMAIN, "address": USER, "account": USER, "owner": USER, "mailbox": "INBOX", "site": "site-1"}

# Version 4.32 rewrites a response's `prefixItems` for an older draft of JSON Schema, and then rejects its own result.
responses.to_json_schema = functools.partial(responses.to_json_schema, convert_prefix_items=False)


def with_existing(value):
    if not isinstance(value, dict):
        return value
    return {
        key: EXISTING.get(key, item) if isinstance(item, str) else with_existing(item) for key, item in value.items()
    }


@schemathesis.hook
def before_call(_context, case, _options):
    removes = case.method == "DELETE" and case.path.endswith("}") or case.path.endswith("/abandon")
    if not removes and zlib.crc32(ascii((case.path_parameters, case.body)).encode()) % 2:
        case.path_parameters, case.body = with_existing(case.path_parameters), with_existing(case.body)
        case.headers.pop("If-Match", None)
