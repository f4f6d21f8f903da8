"""ManageSieve with real clients on different nodes: sieve-connect, and Net_Sieve, which Roundcube uses."""

import json
import re
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest
import timing
from harness.waiting import wait_for
from testsite import PASSWORD, Skipped, find_message, message, need, ok, run_program

SCRIPT = 'require ["fileinto", "mailbox"];\r\nif header :contains "subject" "offer" { fileinto :create "Offers"; }\r\n'

NET_SIEVE = r"""
require 'Net/Sieve.php';
function must($result) {
    if (is_a($result, 'PEAR_Error')) { fwrite(STDERR, $result->getMessage()); exit(1); }
    return $result;
}
[, $host, $port, $ca, $user, $password, $mechanism, $script] = $argv;
$sieve = new Net_Sieve();
must($sieve->connect($host, $port, ['ssl' => ['cafile' => $ca, 'peer_name' => 'localhost']], true));
must($sieve->login($user, $password, $mechanism));
must($sieve->installScript('Grüße', $script, true));
echo json_encode([
    'vacation' => $sieve->hasExtension('vacation'),
    'scripts' => must($sieve->listScripts()),
    'active' => must($sieve->getActive()),
    'script' => must($sieve->getScript('Grüße')),
    'error' => $sieve->installScript('bad', "keep;\r\nnonsense;")->getMessage(),
]);
must($sieve->setActive(''));
must($sieve->removeScript('Grüße'));
must($sieve->disconnect());
"""


def sieve_connect(site, node, *action, password=PASSWORD):
    """Its exit code and all that it printed. `--nosrv` keeps it from asking DNS."""
    host, port = site.address(node, "managesieve")
    command = [need("sieve-connect"), "--nosrv", "--server", host, "--port", str(port), "--user", site.user(1)]
    command += ["--tlscafile", site.ca, "--tlshostname", "localhost", "--noclearchan", "--passwordfd", "0", *action]
    done = subprocess.run(command, input=password + "\n", capture_output=True, text=True, timeout=60)
    return done.returncode, done.stdout + done.stderr


def succeeds(site, node, *action):
    code, output = sieve_connect(site, node, *action)
    assert code == 0, output
    return output


def count(site, node, mailbox):
    with site.imap(node, 1) as client:
        kind, data = client.select(mailbox)
        return int(data[0]) if kind == "OK" else 0


pytestmark = pytest.mark.site(users=2)


def test_sieve_connect_manages_a_script_on_all_nodes(site):
    with tempfile.TemporaryDirectory() as directory:
        good, bad, copy = (Path(directory) / name for name in ("good", "bad", "copy"))
        good.write_bytes(SCRIPT.encode())
        bad.write_bytes(b"keep;\r\nnonsense;\r\n")
        succeeds(site, 1, "--checkscript", "--localsieve", good)
        code, output = sieve_connect(site, 1, "--upload", "--localsieve", bad, "--remotesieve", "main")
        assert code != 0 and "line 2" in output, output
        succeeds(site, 1, "--upload", "--localsieve", good, "--remotesieve", "main")
        succeeds(site, 2, "--activate", "--remotesieve", "main")
        assert succeeds(site, 3, "--list") == '"main" ACTIVE\n'
        succeeds(site, 3, "--download", "--remotesieve", "main", "--localsieve", copy)
        assert copy.read_bytes() == good.read_bytes()


def test_the_script_files_mail_until_it_is_deactivated(site):
    site.deliver(3, [1], message("filed", subject="an offer"))
    wait_for("the filed message", lambda: count(site, 1, "Offers") == 1, 30, 0.3)
    with site.imap(2, 1) as client:
        ok(client.select("Offers"))
        find_message(client, "filed")
    assert count(site, 2, "INBOX") == 0
    code, output = sieve_connect(site, 2, "--delete", "--remotesieve", "main")
    assert code != 0 and "ACTIVE" in output, output
    succeeds(site, 2, "--deactivate")
    site.deliver(1, [1], message("kept", subject="an offer"))
    wait_for("the kept message", lambda: count(site, 3, "INBOX") == 1, 30, 0.3)
    succeeds(site, 1, "--delete", "--remotesieve", "main")
    assert succeeds(site, 3, "--list") == ""


def test_net_sieve_installs_a_script(site):
    if not Path("/usr/share/php/Net/Sieve.php").exists():
        raise Skipped("php-net-sieve is not installed")
    for node, mechanism in (1, "PLAIN"), (2, "LOGIN"):
        arguments = *site.address(node, "managesieve"), site.ca, site.user(2), PASSWORD, mechanism, SCRIPT
        seen = json.loads(run_program(need("php"), "-r", NET_SIEVE, "--", *arguments))
        assert seen["vacation"] and (seen["scripts"], seen["active"]) == (["Grüße"], "Grüße"), seen
        assert seen["script"].rstrip() == SCRIPT.rstrip() and "line 2" in seen["error"], seen


def test_a_wrong_password_is_logged_for_fail2ban(site):
    code, output = sieve_connect(site, 2, "--list", password="wrong")
    assert code != 0 and "Wrong name or password" in output, output
    line = 'login failed protocol="managesieve" client=127.0.0.1 outcome="bad_credentials"'
    wait_for("the log line", lambda: line in site.log(2), 10)


def test_an_older_quickstart_gets_the_listener(site):
    site.kill(1)
    config, summary = site.config(1), site.dir / "quickstart.json"
    text = re.sub(r"(?m)^managesieve = .*\n", "", config.read_text())
    config.write_text(text)
    older = json.loads(summary.read_text())
    del older["nodes"][0]["managesieve"]
    summary.write_text(json.dumps(older))
    site.restart(1)
    with socket.create_connection(site.address(1, "managesieve"), timeout=timing.limit(30)) as client:
        assert client.makefile("rb").readline() == b'"IMPLEMENTATION" "Everpost"\r\n'
    assert config.read_text() == text, "an older version would refuse the key after a rollback"
