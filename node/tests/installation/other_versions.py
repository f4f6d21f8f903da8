"""Other versions of the program for tests of updates, without a second build."""

from testsite import run_program


def version_of(binary):
    return run_program(binary, "--version").decode().split()[1]


def renumber(binary, target, step):
    """Copies a debug build, in which the version is plain text, with a higher last digit. Returns that version."""
    old = version_of(binary)
    new = f"{old[:-1]}{(int(old[-1]) + step) % 10}"
    target.write_bytes(binary.read_bytes().replace(old.encode(), new.encode()))
    target.chmod(0o755)
    assert version_of(target) == new
    return new
