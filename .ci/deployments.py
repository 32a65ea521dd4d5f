"""Replays the files in `deploy/` without containers. `.ci/packaging` runs it.

The environment, command, user, mounts and probes of each node come from the files themselves.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import yaml
from sandbox import PATH, Machine, Network, directory, shell, until

DEPLOY = Path("deploy").resolve()
PROGRAM, SCRATCH = (Path(argument).resolve() for argument in sys.argv[1:])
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


def check_write(what, writer, reader, token):
    """Writes through one URL with a token, and reads through another."""
    put = ("-X", "PUT", "--data", what)
    assert request(f"{writer}/v1/kv/replay", None, *put)[0] == 401
    assert request(f"{writer}/v1/kv/replay", token, *put)[0] in (200, 201, 204)
    until("the write", lambda: request(f"{reader}/v1/kv/replay", token) == (200, what))
    print(f"{what}: another node returns an authenticated write")


def check_new_secret(url, token, files):
    """Adds a second secret to `files`, which all members must show without a restart."""
    secret = shell("grapevine secret new")
    for file in files:
        shell(f"cp -p {file} {file}.new; cat >>{file}.new; mv {file}.new {file}", input=secret)

    def is_read():
        members = json.loads(request(f"{url}/v1/cluster", token)[1])["members"]
        return len(members) > 1 and all(len(it["secret_fingerprints"]) == 2 for it in members)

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
            expanded = re.sub(r"\$\((\w+)\)", lambda it: self.environment[it[1]], value)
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
            until(f"{name} of {self.name}", lambda: self.probe(name))


def kubernetes_secret(path, manifest, scratch):
    """Runs the setup commands, and returns the directory that a pod sees."""
    pod = manifest["StatefulSet"]["spec"]["template"]["spec"]
    volume = next(volume["secret"] for volume in pod["volumes"] if "secret" in volume)
    secret = directory(scratch / "secret")
    for command in setup_commands(path):
        if command.startswith(f"kubectl create secret generic {volume['secretName']} "):
            files = " ".join(re.findall(r"--from-file=(\S+)", command))
            mode, group = volume["defaultMode"], pod["securityContext"]["fsGroup"]
            shell(f"install -m {mode:o} -g {group} {files} {secret}", cwd=scratch)
        elif not command.startswith("kubectl apply "):
            shell(command, cwd=scratch)
    return secret


def kubernetes(network, with_tls):
    path = DEPLOY / "kubernetes/grapevine.yaml"
    manifest = {document["kind"]: document for document in yaml.safe_load_all(path.read_text())}
    secret = kubernetes_secret(path, manifest, network.scratch)
    tls = certificate(network.scratch / "tls", IMAGE["user"]) if with_tls else None
    names = [f"grapevine-{it}" for it in range(manifest["StatefulSet"]["spec"]["replicas"])]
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
    until("the new token", lambda: request(f"{last.url}/v1/tokens", admin)[0] == 200)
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
    what = f"deploy/kubernetes on {last.ip}{' with TLS' if with_tls else ''}"
    check_write(what, pods[0].url, last.url, admin)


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


def compose(network):
    here = shutil.copytree(DEPLOY, network.scratch / "deploy") / "docker"
    shell("rm -rf secrets; chmod -R a+rX ..", cwd=here)
    services = yaml.safe_load((here / "compose.yaml").read_text())["services"]
    machines = {}
    for command in setup_commands(here / "compose.yaml"):
        if command.startswith("docker compose up "):
            machines = compose_up(network, services, here)
        elif not command.startswith("docker compose build "):
            command = command.replace("docker run --rm grapevine", shlex.join(IMAGE["entrypoint"]))
            enter = lambda found: machines[found[1]].script([])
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


def docker_with_tls(network):
    user = IMAGE["user"]
    files = certificate(network.scratch / "tls", user)
    shell("grapevine secret new >secret; grapevine token generate >token", cwd=files)
    nodes = []
    for name in ("one", "two"):
        mounts = {"/tls": files, IMAGE["volume"]: directory(network.scratch / name, user)}
        nodes.append(Machine(network, name, user, mounts))
    for node in nodes:
        node.environment = IMAGE["environment"] | TLS | {
            "GRAPEVINE_NAME": node.name,
            "GRAPEVINE_SEEDS": "one:7901,two:7901",
            "GRAPEVINE_CLUSTER_SECRET_FILE": "/tls/secret",
            "GRAPEVINE_FIRST_TOKEN_FILE": "/tls/token",
        }
        assert not node.succeeds(IMAGE["health"])
        node.start(IMAGE["entrypoint"] + IMAGE["command"])
    urls = [f"https://{node.host}:7801" for node in nodes]
    for node, url in zip(nodes, urls):
        wait_until_healthy(node)
        until("readiness", lambda: request(f"{url}/readyz")[0] == 200)
    check_write("Dockerfile with TLS", *urls, (files / "token").read_text().strip())


def systemd(network):
    """Two machines with the unit and the settings of the package, changed as the docs say."""
    unit = re.findall(r"^(\w+)=(.*)$", (DEPLOY / "systemd/grapevine.service").read_text(), re.M)
    user, values = 999, dict(unit)
    assert "LoadCredential" not in values
    secret, machines, secret_files = shell("grapevine secret new"), [], []
    for name in ("one", "two"):
        settings = directory(network.scratch / f"{name}-etc", user, 0o750)
        data = directory(network.scratch / name, user, int(values["StateDirectoryMode"], 8))
        mounts = {"/etc/grapevine": settings, f"/var/lib/{values['StateDirectory']}": data}
        machine = Machine(network, name, user, mounts)
        text = (DEPLOY / "debian/grapevine.toml").read_text().replace("127.0.0.1", machine.ip)
        (settings / "grapevine.toml").write_text(text + 'seeds = ["one:7901"]\n')
        secret_files.append(settings / "cluster_secret")
        shell(f"install -m 400 -o {user} /dev/stdin {secret_files[-1]}", input=secret)
        machine.environment = dict(it.split("=", 1) for key, it in unit if key == "Environment")
        machine.environment["GRAPEVINE_NAME"] = name
        machines.append(machine)
    data = machines[0].environment["GRAPEVINE_DATA"]
    token = shell(machines[0].script(["grapevine", "token", "bootstrap", "--data", data])).strip()
    urls = [f"http://{machine.host}:7801" for machine in machines]
    for machine, url in zip(machines, urls):
        machine.start(values["ExecStart"].removeprefix("/usr/bin/").split())
        until("the token", lambda: request(f"{url}/v1/tokens", token)[0] == 200)
    check_new_secret(urls[0], token, secret_files)
    check_write("deploy/systemd", *urls, token)


def main():
    assert os.getpid() == 1, "run .ci/packaging, which makes the namespaces"
    os.umask(0o022)
    programs = directory(SCRATCH / "bin")
    shell(f"install -m 755 {PROGRAM} {programs}/grapevine")
    os.environ.clear()
    os.environ["PATH"] = f"{programs}:{PATH}"
    for path in ("docker/Dockerfile", "install"):
        assert re.search(r"cargo build .*--features otlp", (DEPLOY / path).read_text()), path
    replays = {
        "ipv4": lambda network: kubernetes(network, with_tls=False),
        "ipv6": lambda network: kubernetes(network, with_tls=True),
        "compose": compose,
        "docker": docker_with_tls,
        "systemd": systemd,
    }
    for name, replay in replays.items():
        with Network(SCRATCH / name, programs / "grapevine", is_ipv6=name == "ipv6") as network:
            replay(network)


main()
