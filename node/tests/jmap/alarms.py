"""Calendar alarms."""

import time


def utc(seconds):
    return time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(seconds))


def alarm(action, *lines):
    return "BEGIN:VALARM", f"ACTION:{action}", "TRIGGER:-PT10M", *lines, "END:VALARM"
