"""Nightly backups: the files that stay, the metric and its alert, and the pipe to rclone."""

import os
import re
import shutil
import tempfile
from pathlib import Path

import pytest
import yaml

from support.nodes import ENVIRONMENT, Cluster, Node
from support.tools import ROOT, require, run


@pytest.fixture
def environment(program, tmp_path):
    """A user without a node of their own."""
    home = {"XDG_CONFIG_HOME": str(tmp_path / "config"), "XDG_DATA_HOME": str(tmp_path / "share")}
    return ENVIRONMENT | home | {"PATH": f"{program.parent}:{os.environ['PATH']}"}


@pytest.fixture
def shell(environment, tmp_path):
    """A function that runs a script, with `nodes` as the nodes of its commands."""

    def run_script(script, *nodes, check=True):
        variables = dict(environment)
        if nodes:
            variables["GRAPEVINE_NODE"] = ",".join(node.http for node in nodes)
            variables["GRAPEVINE_TOKEN"] = nodes[0].token or ""
        return run("bash", "-c", script, env=variables, cwd=tmp_path, check=check)

    return run_script


@pytest.fixture
def home():
    """A directory of the user 1234. That user cannot reach `tmp_path` by an absolute path."""
    with tempfile.TemporaryDirectory() as directory:
        os.chown(directory, 1234, 1234)
        yield Path(directory)


def backup_times(node):
    """Returns the values of the metric by their labels."""
    text = node.call("GET", "/metrics").body.decode()
    series = re.findall(r"^grapevine_backup_timestamp_seconds(\S*) (\S+)", text, re.MULTILINE)
    return {labels: float(value) for labels, value in series}


def numbers(directory):
    return sorted(int(path.stem[-4:]) for path in directory.glob("*-0???.backup"))


def test_the_alerts_fire_for_old_backups_and_full_disks():
    run(require("promtool", "prometheus"), "test", "rules", Path(__file__).with_name("alerts.yml"))


def test_only_the_oldest_good_backups_of_the_same_store_are_deleted(node, shell, tmp_path):
    backup, directory = "grapevine backup --dir backups --keep 2", tmp_path / "backups"
    shell(backup, node)
    [first] = directory.iterdir()
    foreign = [directory / "monday.backup", directory / f"{first.name}.saved"]
    partial = directory / f"{first.name}.abcdef.partial"
    for path in [*foreign, partial]:
        shutil.copy(first, path)
    first.rename(directory / f"2999{first.name[4:]}")
    shell(f"{backup} && {backup}", node)
    assert numbers(directory) == [2, 3]
    assert all(path.exists() for path in foreign)
    assert not partial.exists()

    [third] = directory.glob("*-0003.backup")
    third.write_bytes(third.read_bytes()[:-1])
    assert "no valid backup" in shell(backup, node).stderr
    assert numbers(directory) == [2, 3, 4]

    node.kill()
    shutil.rmtree(node.data)
    node.start(env=ENVIRONMENT).wait_until_ready()
    shell("grapevine backup --dir backups --keep 1", node)
    assert numbers(directory) == [1, 2, 3, 4]


def test_only_a_saved_backup_counts_and_a_restart_retains_its_time(node, shell, tmp_path):
    backup = "grapevine backup --dir backups --keep 1"
    full_disk = f"trap '' XFSZ; ulimit -f 0; {backup}"
    assert shell("grapevine backup --confirm", node, check=False).returncode == 1
    node.call("GET", "/v1/backup")
    shell("grapevine backup -o - | cat > /dev/null", node)
    assert "cannot write" in shell(full_disk, node, check=False).stderr
    assert backup_times(node) == {"": 0}

    shell(backup, node)
    times, files = backup_times(node), list((tmp_path / "backups").iterdir())
    assert times[""] > 0
    assert shell(full_disk, node, check=False).returncode == 1
    assert list((tmp_path / "backups").iterdir()) == files
    node.kill()
    assert backup_times(node.start(env=ENVIRONMENT)) == times


@pytest.mark.parametrize("replication_factor", [None, 2])
def test_the_cron_job_saves_all_data_while_a_hub_is_off(
    program, secret, shell, tmp_path, replication_factor
):
    _, cron_job = yaml.safe_load_all((ROOT / "deploy/kubernetes/backup.yaml").read_text())
    [container] = cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    job = " ".join(["grapevine", *container["args"]]).replace("/backups", "backups")
    with Cluster(tmp_path / "cluster", ["one", "two", "three"], secret) as cluster:
        cluster.start(program, ["two"], replication_factor)
        one, two, three = cluster.nodes
        one.kill()
        shell(job, one, two, three)
        files = set((tmp_path / "backups").iterdir())
        assert len(files) == (2 if replication_factor else 1)
        times = [backup_times(two), backup_times(three)]
        assert len(times[0]) == (253 if replication_factor else 1)
        assert all(times[0][labels] or times[1][labels] for labels in times[0])
        assert not all(times[1].values())
        if replication_factor:
            result = shell("grapevine backup --dir backups --keep 1", one, two, check=False)
            assert result.returncode == 1
            assert files < set((tmp_path / "backups").iterdir())


def test_the_nightly_command_does_nothing_on_a_leaf(
    start_first, start_node, secret, shell, tmp_path
):
    hub = start_first("hub", cluster_secret_file=secret)
    leaf = start_node("shop", join=hub.invite_leaves())
    assert "leaf" in shell("GRAPEVINE_DATA=shop grapevine backup --dir backups").stderr
    assert shell("grapevine backup --dir backups", leaf, check=False).returncode == 1
    assert not (tmp_path / "backups").exists()
    assert backup_times(leaf) == {}


@pytest.mark.needs_root
def test_a_restore_takes_the_secret_and_the_owner_of_the_setup_directory(
    start_first, secret, shell, tmp_path
):
    shell("grapevine backup -o sealed", start_first("hub", cluster_secret_file=secret))
    shell("grapevine backup -o unsealed", start_first("forger"))
    shell(f"chmod 755 . && install -d -o 1234 setup && cp {secret} setup/cluster_secret")
    restore = "GRAPEVINE_SETUP_DIR=setup grapevine restore --data new"
    assert "--insecure" in shell(f"{restore} unsealed", check=False).stderr
    shell(f"{restore} sealed")
    data = tmp_path / "new"
    made = [data, *data.iterdir(), tmp_path / "setup/settings.toml"]
    assert {path.stat().st_uid for path in made} == {1234}


@pytest.mark.needs_root
def test_root_works_in_the_directory_of_a_user_only_with_the_rights_of_that_user(
    node, shell, tmp_path
):
    shell("grapevine backup -o backup", node)
    shell("chmod 755 . && mkdir sbin && install -d -o 1234 -g 1234 home && ln -s home shortcut")
    # Only root can read the backup.
    shell("grapevine restore backup --data shortcut/data")
    shell("cat backup | grapevine restore - --data home/piped")
    commands = ["verify", "salvage", "compact", "repair-clock", "token new --role admin"]
    for command in commands:
        shell(f"grapevine {command} --data home/data")
    shell("grapevine token bootstrap --data home/new --out admin.token")
    shell("! grapevine token bootstrap --data home/new --out second.token")
    shell("grapevine token new --role read --data home/new --out second.token")
    assert {path.stat().st_uid for path in (tmp_path / "home").rglob("*")} == {1234}

    shell("grapevine restore backup --data home/private && chown -R 0:0 home/private")
    shell("ln -sf ../private/data.redb ../private/wal.log home/data")
    for command in commands:
        assert shell(f"grapevine {command} --data home/data", check=False).returncode == 2
    assert "name it '.'" in shell("grapevine verify --data home/private", check=False).stderr
    shell("cd home/private && grapevine verify --data .")

    shell("ln -s ../sbin home/link && ln -s home/link hidden && ln -s circle circle")
    for path in ("home/link", "home/link/", "home/link/below", "hidden", "circle"):
        assert shell(f"grapevine restore backup --data {path}", check=False).returncode == 1
    shell("ln -s ../sbin/program home/output && chown --no-dereference 1234 home/output")
    assert "denied" in shell("grapevine backup -o home/output", node, check=False).stderr
    assert not any((tmp_path / "sbin").iterdir())


@pytest.mark.needs_root
def test_root_replaces_no_file_through_the_link_of_a_user(
    start_first, secret, shell, home, tmp_path
):
    hub = start_first("hub", cluster_secret_file=secret)
    shell("chmod 755 . && install -d -o 1234 -g 1234 home home/below && ln -s home shortcut")
    shell("install -d -m 700 vault && grapevine backup -o vault/backup", hub)
    shell(f"cp {secret} vault/secret && ln -s ../vault ../vault/secret home")
    shell("chown --no-dereference 1234 home/*")
    for command in (
        "grapevine dump -o home/secret",
        "grapevine dump -o home/vault/secret",
        "grapevine backup -o shortcut/vault/secret",
        "grapevine backup --dir home/vault",
    ):
        assert shell(command, hub, check=False).returncode == 1, command
    assert sorted(os.listdir(tmp_path / "vault")) == ["backup", "secret"]
    shell(f"cmp {secret} vault/secret")

    restore = "grapevine restore --data home/data"
    shell("""echo "cluster_secret_file = '$PWD/vault/secret'" >home/below/settings.toml""")
    refusal = shell(f"GRAPEVINE_SETUP_DIR=home/below {restore} vault/backup", check=False)
    assert "secret" in refusal.stderr
    assert not (tmp_path / "home/data").exists()

    shell(f"grapevine backup -o {home}/monday && grapevine bundle import {home}/monday", hub)
    shell(f"grapevine backup --dir {home}/daily", hub)
    assert {path.stat().st_uid for path in home.rglob("*")} == {1234}
    shell("install -o 1234 vault/secret home/below/own && ln -s below/own home/current")
    shell(f"{restore} {home}/monday --secret-file home/current")


@pytest.mark.needs_root
def test_root_neither_writes_nor_sends_its_files_through_the_setup_directory_of_a_user(
    node, shell, home, tmp_path
):
    shell(f"mkdir etc && ln -s {home} home && grapevine init --data {home}/hub")
    assert {path.stat().st_uid for path in home.rglob("*")} == {1234}

    shell("ln -s $PWD/etc home/setup")
    for command in ("init", "serve --http 127.0.0.1:0 --peer 127.0.0.1:0"):
        for flags in ("--data home", "--data home/setup --setup-dir own"):
            refusal = shell(f"timeout 60 grapevine {command} {flags}", check=False)
            assert "another user owns" in refusal.stderr
    assert not any((tmp_path / "etc").iterdir())

    shell(f"echo http://{node.http} >etc/url && chown 1234 etc/url && echo password >etc/token")
    shell("cp -p etc/url home && ln -s $PWD/etc/token home/token")
    refusal = shell("GRAPEVINE_SETUP_DIR=home grapevine health", check=False)
    assert "use --token-file" in refusal.stderr


@pytest.mark.needs_root
def test_the_root_of_a_user_namespace_can_use_its_own_directory(program, shell, home):
    # In the namespace, `/` and `/tmp` belong to a user that the command cannot become.
    user = "setpriv --reuid=1234 --regid=1234 --clear-groups unshare --map-root-user"
    shell(f"{user} {shutil.copy(program, home)} init --data {home}/hub")


def test_the_documented_pipe_to_rclone_leaves_only_complete_backups(
    node, request, shell, environment, tmp_path
):
    require("rclone", "rclone")
    page = (ROOT / "docs/operations/backups.md").read_text()
    blocks = re.findall(r"```\w+\n(.*?)```", page, re.DOTALL)
    upload, download = (block for block in blocks if "rclone" in block)
    environment["RCLONE_CONFIG_OFFSITE_TYPE"] = "local"
    remote = tmp_path / "grapevine"
    shell("grapevine kv put greeting hello", node)

    remote.touch()
    assert shell(upload, node, check=False).returncode != 0
    assert backup_times(node) == {"": 0}
    remote.unlink()
    node.kill()
    assert shell(upload, node, check=False).returncode != 0
    assert not list(remote.glob("*.backup"))

    node.start(env=ENVIRONMENT).wait_until_ready()
    shell(upload + download.replace("/var/lib/grapevine", "restored"), node)
    assert backup_times(node)[""] > 0
    node.kill()
    restored = Node(node.program, tmp_path, "restored").start(env=ENVIRONMENT)
    request.addfinalizer(restored.kill)
    assert shell("grapevine kv get greeting", restored).stdout.strip() == "hello"


def test_a_restore_replaces_no_setup_file_and_advises_no_new_secret(hub, secret, shell, tmp_path):
    def setup_files(name):
        return {path.name: path.read_bytes() for path in (tmp_path / name / "setup").iterdir()}

    hub.run("backup", "-o", tmp_path / "backup")
    restore = f"grapevine restore backup --secret-file {secret} --data"
    shell("grapevine init --data mistaken")
    before = setup_files("mistaken")
    assert "another cluster secret" in shell(f"{restore} mistaken", check=False).stderr
    assert setup_files("mistaken") == before
    assert os.listdir(tmp_path / "mistaken") == ["setup"]

    shell(f"{restore} first --http 127.0.0.1:7811")
    before = setup_files("first")
    assert b'name = "hub"' in before["settings.toml"]
    assert b"127.0.0.1:7811" in before["settings.toml"]
    shell("mkdir second && cp -r first/setup second")
    printed = shell("grapevine restore backup --data second --name other").stderr
    assert "not saved: name" in printed and "restored-1.token" in printed
    assert setup_files("second").items() >= before.items()

    shell(f"{restore} copy --copy && test ! -e copy/setup && rm -r first/setup")
    for data in "first", "copy":
        for command in "init", "serve --http 127.0.0.1:0 --peer 127.0.0.1:0":
            refusal = shell(f"timeout 60 grapevine {command} --data {data}", check=False)
            assert "belongs to a cluster" in refusal.stderr and "secret new" not in refusal.stderr
    refusal = shell("timeout 60 grapevine serve --data first --peer 0.0.0.0:0", check=False)
    assert "secret of its cluster" in refusal.stderr and "secret new" not in refusal.stderr
