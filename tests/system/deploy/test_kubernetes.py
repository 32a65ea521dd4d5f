"""Applies deploy/kubernetes to a real API server, by the commands at the top of each file."""

import json
import os
import ssl
import tempfile
from pathlib import Path
from unittest import mock

import pytest

from support.kubernetes import NAMESPACE, ControlPlane, Kubelet, get, kubectl
from support.namespaces import private_mounts, private_network
from support.nodes import Connection, eventually
from support.sandbox import PATH, Network, directory, until
from support.tools import ROOT, conda_install, require, run, setup_commands

pytestmark = [pytest.mark.slow, pytest.mark.needs_root]

MANIFESTS = ROOT / "deploy/kubernetes"
NODES = ["grapevine-0", "grapevine-1", "grapevine-2"]


@pytest.fixture(scope="module")
def tools():
    """Installs the tools while the test can still reach the network."""
    require("ip", "iproute2")
    # Debian builds its Prometheus without the discovery for Kubernetes.
    packages = ["kubernetes-server=1.34", "kubernetes-client=1.34", "etcd", "prometheus"]
    return conda_install("kubernetes", *packages)


@pytest.fixture(scope="module", params=["ipv4", "ipv6"])
def network(request, tools, program):
    # The pods mount /usr below this directory, so nothing may delete it recursively. pytest does
    # that with `tmp_path`.
    scratch = Path(tempfile.mkdtemp())
    umask = os.umask(0o022)
    environment = {"PATH": f"{scratch}/bin:{tools}:{PATH}", "HOME": str(scratch)}
    with private_mounts(), private_network(), mock.patch.dict(os.environ, environment, clear=True):
        run("mount", "-t", "tmpfs", "tmpfs", scratch)
        (scratch / "deploy").symlink_to(ROOT / "deploy")
        programs = directory(scratch / "bin")
        run("install", program, programs / "grapevine")
        run("install", tools / "prometheus", programs)
        with Network(scratch, programs, request.param == "ipv6") as network:
            yield network
    os.umask(umask)
    scratch.rmdir()


@pytest.fixture(scope="module")
def kubelet(network):
    """A cluster with all manifests."""
    with ControlPlane(network):
        kubelet = Kubelet(network)
        for path in sorted(MANIFESTS.iterdir(), key=lambda path: path.stem != "grapevine"):
            for command in setup_commands(path):
                kubelet.shell(command)
                if command.startswith(("kubectl apply ", "kubectl create job ")):
                    kubelet.start_pods()
        yield kubelet


def connect(kubelet, name, token=None):
    connection = Connection(kubelet.pods[name].address(), token=token)
    if name in NODES:
        connection.connect()
        context = ssl.create_default_context(cafile=kubelet.network.scratch / "cert.pem")
        connection.sock = context.wrap_socket(connection.sock, server_hostname="grapevine")
    return connection


def prometheus(kubelet, path):
    return connect(kubelet, "grapevine-prometheus-0").call("GET", f"/api/v1/{path}").json()["data"]


def wait_for_scrapes(kubelet):
    def targets():
        return sorted(
            (target["labels"]["instance"], target["scrapeUrl"], target["health"])
            for target in prometheus(kubelet, "targets")["activeTargets"]
        )

    expected = [(name, f"https://{kubelet.pods[name].address()}/metrics", "up") for name in NODES]
    eventually(targets, expected, limit_s=120)


def test_the_api_server_accepts_all_manifests_without_a_warning(kubelet):
    kubectl("apply --dry-run=server --validate=strict --warnings-as-errors -f", MANIFESTS)


def test_a_pod_that_keeps_its_capabilities_is_refused(kubelet):
    spec = get("pod/grapevine-0")["spec"]
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "copy"}, "spec": spec}
    create = ["kubectl", "create", "--dry-run=server", "--filename=-"]
    run(*create, input=json.dumps(pod))
    del spec["containers"][0]["securityContext"]["capabilities"]
    refusal = run(*create, input=json.dumps(pod), check=False)
    assert 'forbidden: violates PodSecurity "restricted:latest"' in refusal.stderr


def test_prometheus_discovers_and_scrapes_the_nodes_and_has_the_alerts(kubelet):
    assert connect(kubelet, NODES[0]).fetch("GET", "/metrics").status == 401
    wait_for_scrapes(kubelet)
    query = 'query?query=process_open_fds{job="grapevine"}'
    eventually(lambda: len(prometheus(kubelet, query)["result"]), 3)
    assert "GrapevineDown" in json.dumps(prometheus(kubelet, "rules"))


def test_prometheus_cannot_read_secrets(kubelet):
    user = f"--as=system:serviceaccount:{NAMESPACE}:grapevine-prometheus"
    assert kubectl("auth can-i get secrets", user, check=False).strip() == "no"


def test_the_pod_of_the_cron_job_is_admitted_and_writes_a_backup(kubelet):
    (pod,) = [pod for name, pod in kubelet.pods.items() if name.startswith("first-backup-")]
    assert pod.process.wait() == 0, pod.log.read_text()
    assert list(pod.root.glob("backups/*.backup"))


def test_the_services_and_the_disruption_budget_select_only_the_nodes(kubelet):
    for service in ("grapevine", "grapevine-peers"):
        assert [name for name, pod in kubelet.pods.items() if service in pod.names] == NODES
    eventually(lambda: get("poddisruptionbudget/grapevine")["status"]["disruptionsAllowed"], 1)


def test_a_pod_drains_and_its_empty_replacement_has_the_data_and_the_revocations(kubelet):
    def status(name, token):
        return connect(kubelet, name, token).fetch("GET", "/v1/kv/state").status

    first = (kubelet.network.scratch / "admin.token").read_text().strip()
    client = connect(kubelet, NODES[0], first)
    client.call("PUT", "/v1/kv/state", "open")
    admin = client.call("POST", "/v1/tokens", {"role": "admin"}).json()["token"]
    client = connect(kubelet, NODES[0], admin)
    client.call("DELETE", f"/v1/tokens/{first.split('.')[1]}")
    client.call("GET", "/v1/cluster/convergence?wait=30s")

    # A pod that stops is not ready, but serves until its probe has failed often enough.
    pod = kubelet.pods[NODES[-1]]
    probe = pod.container["readinessProbe"]
    notice_ms = int(pod.environment["GRAPEVINE_DRAIN_NOTICE_MS"])
    assert notice_ms > probe["periodSeconds"] * probe["failureThreshold"] * 1000
    pod.process.terminate()
    until("a failed readiness probe", lambda: not pod.probe("readinessProbe"))
    assert status(pod.name, admin) == 200

    kubelet.delete(pod.name)
    kubelet.start_pods()
    for name in NODES:
        assert (status(name, first), status(name, admin)) == (401, 200), name
    wait_for_scrapes(kubelet)
