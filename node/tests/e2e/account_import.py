"""`account import`: spreadsheets and a passwd-file with Dovecot's own hashes."""

import imaplib

from testsite import DOMAIN, Run, need, run_program, wait_for

SCHEMES = ["BLF-CRYPT", "SHA512-CRYPT", "SHA256-CRYPT", "SSHA", "SSHA512", "ARGON2I", "ARGON2ID", "PLAIN"]


def login(site, node, user, password):
    client = imaplib.IMAP4(*site.address(node, "imap"), timeout=60)
    client.login(f"{user}@{DOMAIN}", password)
    return client


def logs_in(site, node, user, password):
    try:
        login(site, node, user, password).logout()
    except imaplib.IMAP4.error:
        return False
    return True


def hashed(scheme, password):
    return run_program(need("doveadm"), "-O", "pw", "-s", scheme, "-p", password).decode().strip()


def import_file(site, content, *options):
    path = site.dir / "accounts.txt"
    path.write_bytes(content)
    return site.ask(1, "account", "import", path, *options)


def replaced(site):
    return sum(path.read_text().count("hash replaced by argon2id") for path in site.dir.rglob("*.log"))


def hashes_work_and_are_replaced_without_ending_the_session(site):
    lines = "".join(f"{scheme.lower()}:{hashed(scheme, 'old ' + scheme)}:1:1::/home::\n" for scheme in SCHEMES)
    assert "8 accounts added" in import_file(site, lines.encode(), "--domain", DOMAIN)
    assert not logs_in(site, 2, "ssha", "old SSHA512")
    sessions = [login(site, 2, scheme.lower(), "old " + scheme) for scheme in SCHEMES]
    wait_for("the hashes are replaced", lambda: replaced(site) == len(SCHEMES) - 1, 60)
    assert all(session.select()[0] == "OK" for session in sessions)
    assert all(logs_in(site, 3, scheme.lower(), "old " + scheme) for scheme in SCHEMES)
    site.ask(1, "account", "passwd", f"ssha@{DOMAIN}", "--password", "new")
    assert "0 accounts added, 8 already there" in import_file(site, lines.encode(), "--domain", DOMAIN)
    assert logs_in(site, 1, "ssha", "new")
    assert not logs_in(site, 1, "ssha", "old SSHA")


def one_bad_line_adds_nothing(site):
    good = f"Staff;;\r\nE-Mail;Password;Quota\r\nann@{DOMAIN};secret;1 GB\r\njoe@{DOMAIN};;\r\n"
    bad = f"bob@{DOMAIN};{hashed('MD5-CRYPT', 'x')};\r\neve@elsewhere.test;x;\r\n"
    refusal = ""
    try:
        import_file(site, (good + bad).encode("utf-16"))
    except RuntimeError as error:
        refusal = str(error)
    assert "line 5: the password hash is not" in refusal, refusal
    assert "line 6: domain elsewhere.test" in refusal, refusal
    assert "2 accounts would be added" in import_file(site, good.encode("utf-16"), "--dry-run")
    assert "ann@" not in site.ask(1, "account", "list")
    import_file(site, good.encode("utf-16"))
    assert logs_in(site, 3, "ann", "secret")
    assert not logs_in(site, 3, "joe", "decoy")


def main():
    run = Run(__doc__)
    run.parse()
    with run.site(users=1) as site:
        if site:
            for case in (hashes_work_and_are_replaced_without_ending_the_session, one_bad_line_adds_nothing):
                run.case(case.__name__.replace("_", " "), case, site)
    run.finish()


if __name__ == "__main__":
    main()
