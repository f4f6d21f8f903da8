"""The Helm chart on a real kube-apiserver with its controllers. There is no kubelet, so no pod starts."""

import base64
import contextlib
import json
import os
import secrets
import subprocess

import pytest
from harness.guides import ROOT
from harness.parameters import Parameters
from harness.waiting import wait_for, wait_for_port
from testsite import Skipped, run_program

from installation.release_files import commands, shell

pytestmark = pytest.mark.own_network
PARAMS = Parameters()
TOOLS, CHART = ROOT / "target/kubernetes/bin", ROOT / "packaging/helm/everpost"
VALUES = ["--set", "image=localhost/everpost:test", "--set", "domain=example.org"]
CONTROLLERS = "statefulset-controller,serviceaccount-controller"


def kubectl(*arguments):
    return run_program("kubectl", "--namespace", "mail", *arguments).decode()


def get(*what):
    return json.loads(kubectl("get", *what, "--output", "json"))


def helm(*arguments):
    return subprocess.run(["helm", "--namespace", "mail", *arguments], capture_output=True, text=True, timeout=120)


@pytest.fixture(scope="module", autouse=True)
def kubernetes(surroundings, tmp_path_factory):
    if not (TOOLS / "kube-apiserver").exists():
        raise Skipped("kube-apiserver is not installed; run `.ci/need kubernetes`")
    folder, token = tmp_path_factory.mktemp("kubernetes"), secrets.token_hex()
    os.environ.update(PATH=f"{TOOLS}:{os.environ['PATH']}", HOME=str(folder), KUBECONFIG=f"{folder}/config")
    (folder / "tokens").write_text(f"{token},test,test,system:masters\n")
    run_program("openssl", "genrsa", "-out", folder / "key", "2048")
    config = {
        "clusters": [
            {"name": "test", "cluster": {"server": "https://127.0.0.1:6443", "certificate-authority": "apiserver.crt"}}
        ],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    (folder / "config").write_text(json.dumps(config))
    with contextlib.ExitStack() as stack:

        def start(command):
            with open(folder / f"{command.split()[0]}.log", "w") as log:
                process = stack.enter_context(subprocess.Popen(command.split(), cwd=folder, stdout=log, stderr=log))
            stack.callback(process.kill)
            return process

        wait_for_port("etcd", start("etcd --advertise-client-urls http://127.0.0.1:2379"), 2379, 60)
        server = start(
            "kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir . --token-auth-file tokens"
            " --bind-address 127.0.0.1 --advertise-address 192.0.2.1 --service-cluster-ip-range 10.96.0.0/24"
            " --service-account-key-file key --service-account-signing-key-file key"
            " --service-account-issuer https://kubernetes.test"
        )
        wait_for_port("kube-apiserver", server, 6443, 120)
        wait_for("kube-apiserver", lambda: kubectl("get", "--raw", "/readyz"), 120, 1, [AssertionError])
        start(f"kube-controller-manager --kubeconfig config --secure-port 0 --controllers {CONTROLLERS}")
        kubectl("create", "namespace", "mail")
        kubectl("label", "namespace", "mail", "pod-security.kubernetes.io/enforce=restricted")
        yield


@pytest.mark.story
def test_the_restricted_policy_admits_all_pods_at_once():
    run_program("helm", "lint", "--strict", CHART, *VALUES)
    shell(commands("containers", "helm install"), CHART.parents[1], IMAGE="localhost/everpost:test")
    wait_for("three pods", lambda: len(get("pods")["items"]) == 3, 120, 1)
    assert len(get("persistentvolumeclaims")["items"]) == 3
    pod = get("pod", "everpost-0")
    (apart,) = pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    budget, nodes = get("poddisruptionbudget", "everpost")["spec"], get("service", "everpost-nodes")["spec"]
    public = get("service", "everpost")["spec"]
    for selector in apart["labelSelector"]["matchLabels"], budget["selector"]["matchLabels"], nodes["selector"]:
        assert selector == public["selector"] and selector.items() <= pod["metadata"]["labels"].items()
    assert (budget["maxUnavailable"], nodes["clusterIP"], nodes["publishNotReadyAddresses"]) == (1, "None", True)
    assert public["externalTrafficPolicy"] == "Local"
    (container,) = pod["spec"]["containers"]
    assert container["startupProbe"]["exec"]["command"] == ["bash", "/usr/lib/everpost/ready", "/startupz"]
    assert container["readinessProbe"]["httpGet"]["path"] == "/readyz"


@pytest.mark.story
def test_the_variables_of_each_pod_are_a_valid_configuration(tmp_path):
    for key, value in get("secret", "everpost")["data"].items():
        (tmp_path / key).write_bytes(base64.b64decode(value))
    for pod in get("pods")["items"]:
        name, spec = pod["metadata"]["name"], pod["spec"]
        (mount,) = (it["mountPath"] for it in spec["containers"][0]["volumeMounts"] if it["name"] == "secret")
        variables = {
            it["name"]: it["value"].replace("$(POD)", name).replace(mount, str(tmp_path))
            for it in spec["containers"][0]["env"]
            if "value" in it
        }
        dns_name = f"{spec['hostname']}.{spec['subdomain']}.mail.svc.cluster.local"
        assert variables["EVERPOST_LISTEN__CLUSTER_ADVERTISED"] == f"{dns_name}:7433"
        assert dns_name in variables["EVERPOST_BOOTSTRAP__PEERS"].split(",")
        check = [PARAMS.binary, "config", "check", "--config", ROOT / "packaging/container/everpost.toml"]
        variables["EVERPOST_DATA_DIR"] = str(tmp_path / "data")
        done = subprocess.run(check, env=variables, capture_output=True, text=True)
        assert done.returncode == 0 and "EVERPOST_" not in done.stdout + done.stderr, done


@pytest.mark.story
def test_the_secret_outlives_an_upgrade_and_a_removal():
    secret = get("secret", "everpost")["data"]
    assert len(base64.b64decode(secret["cluster"])) >= 32
    changes = "replicas=5,image=localhost/everpost:new,antiAffinity.required=false,service.type=ClusterIP"
    changes += ",extraEnv[0].name=EVERPOST_CACHE_MIB,extraEnv[0].value=1GiB"
    changes += ",extraVolumes[0].name=tls,extraVolumes[0].secret.secretName=tls"
    changes += ",extraVolumeMounts[0].name=tls,extraVolumeMounts[0].mountPath=/tls"
    done = helm("upgrade", "everpost", CHART, *VALUES, "--set", changes)
    assert done.returncode == 0, done.stderr
    wait_for("five pods", lambda: len(get("pods")["items"]) == 5, 60, 1)
    assert get("secret", "everpost")["data"] == secret
    for command in ["uninstall", "everpost"], ["install", "everpost", CHART, *VALUES]:
        done = helm(*command)
        assert done.returncode == 0, done.stderr
    assert get("secret", "everpost")["data"] == secret


def test_an_existing_secret_is_used():
    done = helm("install", "other", CHART, *VALUES, "--set", "existingSecret=mine,storage.className=local")
    assert done.returncode == 0, done.stderr
    assert get("statefulset", "other")["spec"]["template"]["spec"]["volumes"][0]["secret"]["secretName"] == "mine"
    assert kubectl("get", "secret", "other", "--ignore-not-found") == ""


@pytest.mark.parametrize("value", ["image=", "domain=", "domain=a b", "replicas=1", "replica=3"])
def test_a_bad_value_is_named(value):
    done = helm("install", "bad", CHART, *VALUES, "--set", value)
    assert done.returncode == 1 and value.partition("=")[0] in done.stderr, done.stderr
