"""Checks the files in deploy/ with tools that need no container engine, cluster or systemd."""

import re
import sysconfig
import tomllib
from pathlib import Path

import pytest
import yaml

from support.tools import ROOT, require, run

DEPLOY = ROOT / "deploy"


@pytest.fixture
def compose():
    return yaml.safe_load((DEPLOY / "docker/compose.yaml").read_text())


@pytest.fixture(params=["grapevine.service", "grapevine-backup.service"])
def unit(request, tmp_path):
    """A copy of the systemd unit that does not need the installed program."""
    require("systemd-analyze", "systemd")
    text = (DEPLOY / "systemd" / request.param).read_text()
    path = tmp_path / request.param
    path.write_text(text.replace("\nExecStart=/usr/bin/grapevine", "\nExecStart=/bin/true"))
    return path


def test_nginx_accepts_its_configuration(tmp_path):
    nginx = require("nginx", "nginx-light")
    text = (DEPLOY / "nginx/grapevine.conf").read_text()
    # The configuration has the host names of containers, which do not resolve here.
    text = re.sub(r"server (one|two|three):7801", "server 127.0.0.1:7801", text)
    (tmp_path / "server.conf").write_text(text)
    (tmp_path / "nginx.conf").write_text(
        f"pid {tmp_path}/nginx.pid; events {{}}\n"
        f"http {{ access_log off; include {tmp_path}/server.conf; }}\n"
    )
    run(nginx, "-t", "-q", "-e", tmp_path / "error.log", "-c", tmp_path / "nginx.conf")


def test_systemd_accepts_the_unit(unit):
    run("systemd-analyze", "verify", "--man=no", unit)


def test_the_exposure_level_of_the_unit_is_at_most_2_of_10(unit):
    run("systemd-analyze", "security", "--offline=yes", "--threshold=20", unit)


@pytest.mark.parametrize("script", ["postinst", "prerm", "postrm"])
def test_a_script_of_the_debian_package_has_valid_syntax(script):
    run("sh", "-n", DEPLOY / "debian" / script)


def test_prometheus_accepts_the_alert_rules():
    rules = sorted(DEPLOY.glob("prometheus/*.rules.yml"))
    assert rules
    run(require("promtool", "prometheus"), "check", "rules", *rules)


def test_prometheus_accepts_its_configuration():
    promtool = require("promtool", "prometheus")
    run(promtool, "check", "config", "--syntax-only", DEPLOY / "prometheus/prometheus.yml")


def test_the_kubernetes_manifests_match_their_schemas():
    manifests = sorted(DEPLOY.glob("kubernetes/*.yaml"))
    assert manifests
    run(Path(sysconfig.get_path("scripts"), "kubernetes-validate"), "--strict", *manifests)


def test_the_dockerfile_copies_the_folders_of_all_crates():
    manifest = tomllib.loads((ROOT / "Cargo.toml").read_text())
    paths = manifest["workspace"]["members"] + manifest["package"]["include"]
    lines = [line.split() for line in (DEPLOY / "docker/Dockerfile").read_text().splitlines()]
    copied = [
        words[1]
        for words in lines
        if len(words) == 3 and words[0] == "COPY" and words[1] == words[2]
    ]
    for path in (Path(path.lstrip("/")) for path in paths):
        if (ROOT / path.parts[0]).is_dir():
            assert any(path.is_relative_to(folder) for folder in copied), path
    for folder in copied:
        assert f"\n!{folder}\n" in (ROOT / ".dockerignore").read_text()


def test_the_compose_file_has_three_nodes(compose):
    services = compose["services"]
    nodes = [name for name, service in services.items() if service.get("image") == "grapevine"]
    assert nodes == ["one", "two", "three"]


def test_the_compose_file_declares_its_volumes(compose):
    for service in compose["services"].values():
        for volume in service.get("volumes", []):
            source = volume.split(":")[0]
            assert source.startswith(("../", "./secrets/")) or source in compose["volumes"]


@pytest.mark.parametrize("path", ["docker/Dockerfile", "install"])
def test_a_shipped_build_has_the_otlp_feature(path):
    assert re.search(r"cargo build .*--features otlp", (DEPLOY / path).read_text())
