"""Replays the files in `deploy/` without containers.

The environment, command, user, mounts and probes of each node come from the files themselves.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from functools import partial
from pathlib import Path
from unittest import mock

import pytest
import yaml

from support.namespaces import private_mounts, private_network
from support.sandbox import PATH, Machine, Network, directory, shell, until
from support.tools import ROOT, require, run

pytestmark = [pytest.mark.slow, pytest.mark.needs_root]

DEPLOY = ROOT / "deploy"
TLS = {"GRAPEVINE_TLS_CERT": "/tls/cert.pem", "GRAPEVINE_TLS_KEY": "/tls/key.pem"}
# The user of the image of Prometheus.
NOBODY = 65534


def read_image():
    """Returns the instructions of the last stage of the Dockerfile."""
    text = (DEPLOY / "docker/Dockerfile").read_text().replace("\\\n", " ")
    last = dict(re.findall(r"^([A-Z]+) (.*)$", text.rsplit("\nFROM ", 1)[1], re.M))
    return {
        "environment": dict(word.split("=", 1) for word in last["ENV"].split()),
        "user": int(last["USER"].split(":")[0]),
        "volume": last["VOLUME"],
        "entrypoint": json.loads(last["ENTRYPOINT"]),
        "command": json.loads(last["CMD"]),
        "health": json.loads(last["HEALTHCHECK"].split("CMD", 1)[1]),
    }


IMAGE = read_image()


@pytest.fixture
def scratch():
    """A directory that only this test sees, with the usual umask."""
    # The machines mount /usr below this directory, so nothing may delete it recursively. pytest
    # does that with `tmp_path`.
    path = Path(tempfile.mkdtemp())
    umask = os.umask(0o022)
    with private_mounts():
        run("mount", "-t", "tmpfs", "tmpfs", path)
        yield path
    os.umask(umask)
    path.rmdir()


@pytest.fixture(scope="module")
def tools():
    """Installs the tools while the test can still reach the network."""
    require("ip", "iproute2")
    require("nginx", "nginx-light")
    require("prometheus", "prometheus")
    require("curl", "curl")


@pytest.fixture
def is_ipv6():
    """The default for `network`. A test can override it with a parameter."""
    return False


@pytest.fixture
def network(tools, program, scratch, is_ipv6):
    """An empty `Network`. Commands find `grapevine`, and get no other environment variable."""
    copy = directory(scratch / "bin") / "grapevine"
    run("install", "-m", "755", program, copy)
    with (
        mock.patch.dict(os.environ, {"PATH": f"{copy.parent}:{PATH}"}, clear=True),
        private_network(),
        Network(scratch, copy, is_ipv6) as network,
    ):
        yield network


def setup_commands(path):
    """Returns the commands in the comment at the top of a file."""
    return re.findall(r"^#     (.*)$", path.read_text(), re.M)


def request(url, token=None, *options):
    """Returns the status and the body of a response. The status is 0 without a response."""
    command = ["curl", "-sgk", "--noproxy", "*", "-m", "5", "-w", "\n%{http_code}", *options, url]
    if token:
        command += ["-H", f"Authorization: Bearer {token}"]
    body, status = subprocess.run(command, capture_output=True, text=True).stdout.rsplit("\n", 1)
    return int(status), body


def wait_for_200(url, token=None):
    until(f"status 200 from {url}", lambda: request(url, token)[0] == 200)


def check_write(value, writer, reader, token):
    """Writes through one URL with a token, and reads through another."""
    put = ("-X", "PUT", "--data", value)
    assert request(f"{writer}/v1/kv/replay", None, *put)[0] == 401
    assert request(f"{writer}/v1/kv/replay", token, *put)[0] in (200, 201, 204)
    until("the write", lambda: request(f"{reader}/v1/kv/replay", token) == (200, value))


def check_new_secret(url, token, files):
    """Adds a second secret to `files`, which all members must show without a restart."""
    secret = shell("grapevine secret new")
    for file in files:
        shell(f"cp -p {file} {file}.new; cat >>{file}.new; mv {file}.new {file}", input=secret)

    def is_read():
        members = json.loads(request(f"{url}/v1/cluster", token)[1])["members"]
        return len(members) > 1 and all(
            len(member["secret_fingerprints"]) == 2 for member in members
        )

    until("the second secret", is_read)


def certificate(path, owner):
    """Makes a certificate that is not for the loopback address."""
    directory(path, owner)
    shell(f"grapevine cert new --host node.example; chown {owner} *.pem", cwd=path)
    return path


class Pod(Machine):
    def __init__(self, network, name, manifest, secret, tls):
        stateful_set = manifest["StatefulSet"]["spec"]
        pod = stateful_set["template"]["spec"]
        self.container = pod["containers"][0]
        user = pod["securityContext"]["runAsUser"]
        secrets = [volume["name"] for volume in pod["volumes"] if "secret" in volume]
        mounts = {"/tls": tls} if tls else {}
        for mount in self.container["volumeMounts"]:
            empty = directory(network.scratch / name / mount["name"], user)
            mounts[mount["mountPath"]] = secret if mount["name"] in secrets else empty
        super().__init__(network, name, user, mounts, [stateful_set["serviceName"]])
        self.environment = IMAGE["environment"] | (TLS if tls else {})
        fields = {"metadata.name": name, "status.podIP": self.ip}
        for variable in self.container["env"]:
            value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            expanded = re.sub(r"\$\((\w+)\)", lambda match: self.environment[match[1]], value)
            self.environment[variable["name"]] = expanded
        self.ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        self.url = f"{'https' if tls else 'http'}://{self.host}:{self.ports['http']}"
        self.data = mounts[self.environment["GRAPEVINE_DATA"]]

    def run(self):
        self.start(IMAGE["entrypoint"] + self.container["args"])

    def probe(self, name):
        get = self.container[name]["httpGet"]
        address = f"{get.get('scheme', 'HTTP').lower()}://{self.host}:{self.ports[get['port']]}"
        return request(address + get["path"])[0] == 200

    def wait_until_ready(self):
        for name in ("startupProbe", "livenessProbe", "readinessProbe"):
            until(f"{name} of {self.name}", partial(self.probe, name))


def kubernetes_secret(path, manifest, scratch):
    """Runs the setup commands, and returns the directory that a pod sees."""
    pod = manifest["StatefulSet"]["spec"]["template"]["spec"]
    volume = next(volume["secret"] for volume in pod["volumes"] if "secret" in volume)
    secret = directory(scratch / "secret")
    for command in setup_commands(path):
        if command.startswith(f"kubectl create secret generic {volume['secretName']} "):
            files = " ".join(re.findall(r"--from-file=(\S+)", command))
            mode = volume["defaultMode"]
            group = pod["securityContext"]["fsGroup"]
            shell(f"install -m {mode:o} -g {group} {files} {secret}", cwd=scratch)
        elif not command.startswith("kubectl apply "):
            shell(command, cwd=scratch)
    return secret


@pytest.mark.parametrize(
    ("is_ipv6", "with_tls"), [(False, False), (True, True)], ids=["ipv4", "ipv6-tls"]
)
def test_kubernetes_pods_drain_and_a_revocation_survives_a_lost_volume(network, with_tls):
    path = DEPLOY / "kubernetes/grapevine.yaml"
    manifest = {document["kind"]: document for document in yaml.safe_load_all(path.read_text())}
    secret = kubernetes_secret(path, manifest, network.scratch)
    tls = certificate(network.scratch / "tls", IMAGE["user"]) if with_tls else None
    names = [f"grapevine-{index}" for index in range(manifest["StatefulSet"]["spec"]["replicas"])]
    pods = [Pod(network, name, manifest, secret, tls) for name in names]
    for step in (Pod.run, Pod.wait_until_ready):
        for pod in pods:
            step(pod)
    first = (network.scratch / "admin.token").read_text().strip()
    for pod in pods:
        assert request(f"{pod.url}/v1/tokens", first)[0] == 200, pod.name
    draft = ("-H", "content-type: application/json", "--data", '{"role": "admin"}')
    admin = json.loads(request(f"{pods[0].url}/v1/tokens", first, *draft)[1])["token"]
    first_id = first.split(".")[1]
    assert request(f"{pods[0].url}/v1/tokens/{first_id}", admin, "-X", "DELETE")[0] == 204
    until("the revocation", lambda: request(f"{pods[1].url}/v1/tokens", first)[0] != 200)

    # A pod that stops is not ready, but serves until its probe has failed often enough.
    last = pods[-1]
    wait_for_200(f"{last.url}/v1/tokens", admin)
    probe = last.container["readinessProbe"]
    notice_ms = int(last.environment["GRAPEVINE_DRAIN_NOTICE_MS"])
    assert notice_ms > probe["periodSeconds"] * probe.get("failureThreshold", 3) * 1000
    last.process.terminate()
    until("a failed readiness probe", lambda: not last.probe("readinessProbe"))
    assert request(f"{last.url}/v1/tokens", admin)[0] == 200

    last.kill()
    shell(f"rm -r {last.data}/*")
    last.run()
    last.wait_until_ready()
    for pod in pods:
        assert request(f"{pod.url}/v1/tokens", first)[0] in (401, 429), pod.name
    check_write("kubernetes", pods[0].url, last.url, admin)


def container(network, name, user, volumes, here):
    """Returns a machine with the volumes of a Compose service."""
    mounts = {"/tmp": directory(network.scratch / f"{name}-tmp", user)}
    for source, target, *_ in (volume.split(":") for volume in volumes):
        is_named = not source.startswith(".")
        mounts[target] = directory(network.scratch / source, user) if is_named else here / source
    return Machine(network, name, user, mounts)


def wait_until_healthy(node):
    until(f"the health check of {node.name}", lambda: node.succeeds(IMAGE["health"]))


def compose_up(network, services, here):
    """Starts all services except Grafana. nginx and Prometheus are those of this machine."""
    machines = {}
    nodes = [name for name, service in services.items() if service["image"] == "grapevine"]
    users = dict.fromkeys(nodes, IMAGE["user"]) | {"nginx": 0, "prometheus": NOBODY}
    for name, user in users.items():
        machines[name] = container(network, name, user, services[name]["volumes"], here)
    for name in nodes:
        machines[name].environment = IMAGE["environment"] | services[name]["environment"]
        machines[name].start(IMAGE["entrypoint"] + IMAGE["command"])
    nginx = machines["nginx"]
    directory(nginx.root / "var/lib/nginx")
    (nginx.root / "nginx.conf").write_text(
        "daemon off; master_process off; user root; pid /tmp/pid; events {}\n"
        "http { access_log off; include /etc/nginx/conf.d/*.conf; }\n"
    )
    (nginx.root / "etc/group").write_text("root:x:0:\n")
    nginx.start(["nginx", "-e", "stderr", "-c", "/nginx.conf"])
    # The only change: the first scrape comes sooner.
    settings = here / "../prometheus/prometheus.yml"
    text = settings.read_text()
    settings.write_text(re.sub(r"scrape_interval: \w+", "scrape_interval: 1s", text))
    flags = ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]
    machines["prometheus"].start(["prometheus", *flags])
    for name in nodes:
        wait_until_healthy(machines[name])
    return machines


def test_the_compose_cluster_is_balanced_scraped_and_reads_a_new_secret(network):
    here = shutil.copytree(DEPLOY, network.scratch / "deploy") / "docker"
    shell("rm -rf secrets; chmod -R a+rX ..", cwd=here)
    services = yaml.safe_load((here / "compose.yaml").read_text())["services"]
    machines = {}

    def enter(match):
        return machines[match[1]].script([])

    for command in setup_commands(here / "compose.yaml"):
        if command.startswith("docker compose up "):
            machines = compose_up(network, services, here)
        elif not command.startswith("docker compose build "):
            command = command.replace("docker run --rm grapevine", shlex.join(IMAGE["entrypoint"]))
            command = re.sub(r"docker compose exec -T (\w+)", enter, command)
            # The strictest mask that a user may have.
            shell(f"umask 077; {command}", cwd=here, timeout=60)

    def is_scraped():
        url = f"http://{machines['prometheus'].host}:9090/api/v1/query?query=sum(up)"
        return '"3"]' in request(url)[1]

    until("Prometheus to scrape three nodes", is_scraped)
    token = (here / "secrets/nodes/admin.token").read_text().strip()
    port = services["nginx"]["ports"][0].rsplit(":", 1)[1]
    balancer = f"http://{machines['nginx'].host}:{port}"
    check_new_secret(balancer, token, [here / "secrets/nodes/cluster_secret"])
    for name in ("two", "three"):
        check_write(f"compose.yaml, {name}", balancer, f"http://{machines[name].host}:7801", token)


def test_containers_with_tls_become_healthy_and_replicate(network):
    user = IMAGE["user"]
    files = certificate(network.scratch / "tls", user)
    shell("grapevine secret new >secret; grapevine token generate >token", cwd=files)
    nodes = []
    for name in ("one", "two"):
        mounts = {"/tls": files, IMAGE["volume"]: directory(network.scratch / name, user)}
        nodes.append(Machine(network, name, user, mounts))
    for node in nodes:
        node.environment = IMAGE["environment"] | TLS
        node.environment |= {
            "GRAPEVINE_NAME": node.name,
            "GRAPEVINE_SEEDS": "one:7901,two:7901",
            "GRAPEVINE_CLUSTER_SECRET_FILE": "/tls/secret",
            "GRAPEVINE_FIRST_TOKEN_FILE": "/tls/token",
        }
        assert not node.succeeds(IMAGE["health"])
        node.start(IMAGE["entrypoint"] + IMAGE["command"])
    urls = [f"https://{node.host}:7801" for node in nodes]
    for node, url in zip(nodes, urls, strict=True):
        wait_until_healthy(node)
        wait_for_200(f"{url}/readyz")
    check_write("Dockerfile with TLS", *urls, (files / "token").read_text().strip())


def test_systemd_services_join_by_invitation_and_read_a_new_secret(network):
    """Two hubs and a leaf with the unit and the settings of the package, set up as the docs say."""
    unit = re.findall(r"^(\w+)=(.*)$", (DEPLOY / "systemd/grapevine.service").read_text(), re.M)
    user = 999
    values = dict(unit)
    assert "LoadCredential" not in values

    def sudo(machine, line):
        with mock.patch.multiple(machine, user=0, environment={}):
            return shell(machine.script(["grapevine", *line.split()])).strip()

    machines = []
    setups = []
    for name, kind in [("one", None), ("two", "hub"), ("shop", "leaf")]:
        settings = directory(network.scratch / f"{name}-etc")
        shell(f"cp {DEPLOY}/debian/grapevine.toml {settings}")
        setup = directory(network.scratch / f"{name}-setup", user, 0o700)
        data = directory(network.scratch / name, user, int(values["StateDirectoryMode"], 8))
        mounts = {"/etc/grapevine": settings, f"/var/lib/{values['StateDirectory']}": data}
        mounts[values["ReadWritePaths"].removeprefix("-")] = setup
        machine = Machine(network, name, user, mounts)
        machine.environment = dict(
            value.split("=", 1) for key, value in unit if key == "Environment"
        )
        serve = values["ExecStart"].removeprefix("/usr/bin/").split()
        is_ready = partial(machine.succeeds, ["curl", "-f", "http://127.0.0.1:7801/readyz"])
        # The package starts the service before the operator sets it up.
        machine.start(serve)
        until(f"the first start of {name}", is_ready)
        if kind:
            (setup / "invitation").write_text(sudo(machines[0], f"cluster invite --{kind} {name}"))
        else:
            sudo(machine, "init")
        machine.kill()
        machine.start(serve)
        until(f"the setup of {name}", is_ready)
        machines.append(machine)
        setups.append(setup)
    sudo(machines[2], "kv put state open")
    sudo(machines[2], "cluster wait --members 3")
    assert sudo(machines[1], "kv get state") == "open"
    *secret_files, leaf_secret = (setup / "cluster_secret" for setup in setups)
    assert not leaf_secret.exists()
    sudo(machines[0], "cluster forget shop --revoke")
    token = (setups[0] / "admin.token").read_text().strip()
    urls = [f"http://{machine.host}:7801" for machine in machines[:2]]
    check_new_secret(urls[0], token, secret_files)
    check_write("deploy/systemd", *urls, token)
