"""Starts deploy/docker/compose.yaml with a real Docker engine, by the commands at its top.

The machine has no network, so its base images are stand-ins that are made of Debian's packages.
All steps of the Dockerfile run, but `cargo build` only copies the program under test.
"""

import json
import re
import shutil
from pathlib import Path

import pytest
import yaml

from support.nodes import eventually
from support.tools import INSTALL_DIR, ROOT, require, run, setup_commands
from support.vm import TIMEOUT_S, Machine

pytestmark = [pytest.mark.slow, pytest.mark.needs_root, pytest.mark.timeout(7200)]

COMPOSE_FILE = ROOT / "deploy/docker/compose.yaml"
NGINX = "localhost:8080"
TOKEN = "$(cat secrets/nodes/admin.token)"
# Debian has no Grafana. An emulated processor needs more time for a health check, and minutes
# to copy Prometheus into an image.
OVERRIDES = """
services:
  grafana: {profiles: [absent]}
  prometheus: {volumes: ["/root/images/prometheus:/usr/bin/prometheus:ro"]}
  one: &slow {healthcheck: {interval: 30s, timeout: 5m, retries: 20}}
  two: *slow
  three: *slow
"""


def debian_files():
    """Returns an archive of a small Debian, in which apt needs no network."""
    archive = INSTALL_DIR / "base-image.tar"
    if not archive.exists():
        INSTALL_DIR.mkdir(parents=True, exist_ok=True)
        partial = archive.with_stem("partial-image")
        unused = ["doc", "locale", "man"]
        options = ["--variant=apt", "--include=ca-certificates,passwd,nginx-light"]
        options += [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in unused]
        options += ['--customize-hook=rm "$1/etc/apt/sources.list"']
        run(require("mmdebstrap", "mmdebstrap"), *options, "bookworm", partial, umask=0o022)
        partial.rename(archive)
    return archive


def build_base_images(machine, program, folder):
    images = shutil.copytree(Path(__file__).with_name("images"), folder / "images")
    run("strip", "-o", images / "grapevine", program)
    shutil.copy(require("prometheus", "prometheus"), images)
    services = yaml.safe_load(COMPOSE_FILE.read_text())["services"]
    dockerfile = COMPOSE_FILE.with_name("Dockerfile").read_text()
    rust, debian = re.findall(r"^FROM (\S+:\S+)", dockerfile, re.M)
    tags = {name: services[name]["image"] for name in ("nginx", "prometheus")} | {"rust": rust}
    builds = {
        name: {"image": tag, "build": {"context": ".", "target": name, "args": {"BASE": debian}}}
        for name, tag in tags.items()
    }
    (images / "compose.yaml").write_text(yaml.safe_dump({"services": builds}))
    machine.upload(images, "/root")
    machine.upload(debian_files(), "/root")
    machine.run(f"docker import base-image.tar {debian}")
    machine.run("cd images; docker compose build")


def upload_sources(machine, folder):
    """The folders of the source code stay empty, because nothing is compiled."""
    sources = folder / "grapevine"
    for name in run("git", "ls-tree", "-d", "-r", "--name-only", "HEAD").stdout.split():
        (sources / name).mkdir(parents=True)
    files = run("git", "ls-files", "deploy", ":(glob)*").stdout.split()
    run("cp", "--parents", *files, sources)
    (sources / "deploy/docker/compose.override.yaml").write_text(OVERRIDES)
    run("chmod", "-R", "a+rX", sources)
    machine.upload(sources, "/root")


class Compose:
    """The directory of the Compose file in a machine."""

    def __init__(self, machine):
        self.machine = machine

    def run(self, script):
        # The strictest mask that a user may have.
        return self.machine.run(f"umask 077; cd grapevine/deploy/docker; {script}").stdout.strip()

    def ip(self, service):
        template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
        return self.run(f"docker inspect --format '{template}' grapevine-{service}-1")

    def address(self, node):
        return f"{self.ip(node)}:7801"

    def request(self, url, options=""):
        return self.run(f'curl -sS --fail --oauth2-bearer "{TOKEN}" {options} "{url}"')

    def wait_for(self, url):
        return self.request(url, "--retry 100 --retry-delay 2 --retry-all-errors")

    def check_write(self, key, writer, *readers):
        """The write must succeed at the first attempt."""
        self.request(f"{writer}/v1/kv/{key}", f"-X PUT --data {key}")
        for reader in readers:
            assert self.wait_for(f"{reader}/v1/kv/{key}") == key


@pytest.fixture(scope="module")
def project(program, tmp_path_factory):
    folder = tmp_path_factory.mktemp("compose")
    with Machine(folder) as machine:
        build_base_images(machine, program, folder)
        upload_sources(machine, folder)
        project = Compose(machine)
        for command in setup_commands(COMPOSE_FILE):
            project.run(command)
        yield project


@pytest.fixture
def compose(project):
    """The project with all its nodes running."""
    project.run("docker start grapevine-{one,two,three}-1")
    project.wait_for(f"{NGINX}/v1/cluster/convergence?wait=30s")
    return project


def test_the_image_contains_the_licences(compose):
    files = compose.run("docker exec grapevine-one-1 ls /usr/share/doc/grapevine").split()
    assert files == ["LICENSE-APACHE", "LICENSE-MIT", "THIRD-PARTY-NOTICES"]


def test_a_request_with_a_bad_token_is_refused_and_logged_with_the_address_of_the_client(compose):
    assert " 401 " in compose.run(f"curl -si --oauth2-bearer bad {NGINX}/v1/kv/key")
    logs = "for node in one two three; do docker logs grapevine-$node-1 2>&1; done"
    # The requests of the host come from the gateway of the network.
    compose.machine.until(f"""{logs} | grep '"access"' | grep -Fw 10.78.1.1""")


def test_prometheus_scrapes_the_three_nodes(compose):
    url = f"{compose.ip('prometheus')}:9090/api/v1/query?query=sum(up)"
    compose.machine.until(f"""curl -s '{url}' | grep -F '"3"]'""")


def test_the_others_and_nginx_serve_while_a_node_is_killed_and_it_catches_up(compose):
    one, two, three = map(compose.address, ["one", "two", "three"])
    compose.check_write("before", one, two, three)
    compose.run("docker compose kill one")
    compose.check_write("two", two, three, NGINX)
    compose.check_write("three", three, two, NGINX)
    # nginx gives each node a turn.
    for turn in range(3):
        compose.check_write(f"nginx{turn}", NGINX, two, three)
    for _ in range(3):
        assert compose.request(f"{NGINX}/v1/kv/before") == "before"

    compose.run("docker compose start one")
    one = compose.address("one")
    for key in ("before", "two", "three", "nginx2"):
        assert compose.wait_for(f"{one}/v1/kv/{key}") == key
    compose.check_write("after", one, two, three)


def test_nginx_starts_while_a_node_is_stopped(compose):
    compose.run("docker stop grapevine-two-1; docker restart grapevine-nginx-1")
    assert compose.run("docker wait grapevine-two-1") == "0"
    compose.wait_for(f"{NGINX}/readyz")


def test_nginx_reaches_a_node_that_was_replaced_while_another_container_started(compose):
    compose.check_write("volume", compose.address("three"))
    # The other container takes the first free address.
    compose.run("""docker compose rm --stop --force three
        docker run --detach --network grapevine_inside --no-healthcheck \
            --entrypoint sleep grapevine 1d
        docker kill grapevine-{one,two}-1
        docker compose up --detach three""")
    assert compose.wait_for(f"{NGINX}/v1/kv/volume") == "volume"


def test_the_nodes_read_a_new_secret_without_a_restart(compose):
    compose.run("""cd secrets/nodes; cp -p cluster_secret new
        docker run --rm grapevine secret new >>new; mv new cluster_secret""")

    def secret_counts():
        members = json.loads(compose.request(f"{NGINX}/v1/cluster"))["members"]
        return [len(member["secret_fingerprints"]) for member in members]

    eventually(secret_counts, [2, 2, 2], TIMEOUT_S)


def test_an_image_can_take_its_program_from_an_archive(compose):
    build = {"context": "../..", "dockerfile": "deploy/docker/Dockerfile"}
    build["additional_contexts"] = {"program": "/root/archive"}
    file = json.dumps({"services": {"released": {"image": "released", "build": build}}})
    compose.run(f"""install -D /dev/stdin ~/archive/bin/grapevine <<<$'#!/bin/sh\\necho archive'
        mkdir -p ~/archive/share/doc/grapevine
        touch ~/archive/share/doc/grapevine/{{LICENSE-MIT,THIRD-PARTY-NOTICES}}
        docker compose --file - build <<<'{file}'""")
    assert compose.run("docker run --rm released") == "archive"
