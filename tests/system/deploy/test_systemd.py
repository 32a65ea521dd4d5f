"""Installs the files of a release on a virtual machine, with the commands of the documentation.

A boot takes long without KVM, so each test is one story. Use an optimized program if you have one.
"""

import re

import pytest

from support.nodes import retry
from support.tools import BUILD_TIMEOUT_S, ROOT, run
from support.vm import Machine

pytestmark = [pytest.mark.slow, pytest.mark.needs_root, pytest.mark.timeout(BUILD_TIMEOUT_S)]

CONFIG = "/etc/grapevine/grapevine.toml"
SETUP = "/etc/grapevine/setup"
DATA = "/var/lib/grapevine"
BACKUPS = "/var/lib/grapevine-backups"
URL = "http://127.0.0.1:7801"
CURL = f'curl -sS --fail-with-body --fail-early --oauth2-bearer "$(cat {SETUP}/*token)"'
# A network namespace stands for a second machine. A reboot removes it, and the link to it.
LINK = """
    ip netns add office
    ip link add eth0 type veth peer name eth0 netns office
    ip address add 10.0.0.1/24 dev eth0
    ip link set eth0 up
    ip -n office address add 10.0.0.2/24 dev eth0
    ip -n office link set eth0 up
    ip -n office link set lo up
"""
# systemd would begin a new random delay when a test sets the clock.
PUNCTUAL_TIMER = r"""
    mkdir /etc/systemd/system/grapevine-backup.timer.d
    printf '[Timer]\nRandomizedDelaySec=0\nAccuracySec=1s\n' >$_/punctual.conf
"""
IN_OFFICE = "ip netns exec office runuser -u user -- grapevine"


def commands(page, heading):
    """Returns the blocks of shell commands between a heading of the manual and the next one."""
    text = (ROOT / "docs/operations" / page).read_text()
    section = text.split(f"# {heading}\n")[1].split("\n##")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)


@pytest.fixture
def machine(release, tmp_path):
    """A new machine with the files of the release in the home of `user`."""
    with Machine(tmp_path) as machine:
        for pattern in ("SHA256SUMS", "*_amd64.deb", "*-linux-x86_64.tar.gz"):
            [file] = release.glob(pattern)
            machine.upload(file, "/home/user")
        machine.run(LINK + PUNCTUAL_TIMER)
        yield machine
        # pytest shows this only if the test failed.
        print(machine.run("journalctl --unit 'grapevine*' --lines 200").stdout)


def unit_property(machine, name, unit="grapevine"):
    return machine.run(f"systemctl show --value --property {name} {unit}").stdout.strip()


def check_ready(machine):
    """This does not wait, because systemd has waited."""
    machine.run(f"curl -sS --fail-with-body {URL}/readyz")
    assert unit_property(machine, "StatusText") == "Ready"
    assert unit_property(machine, "NRestarts") == "0"


def install_package(machine):
    machine.run(commands("deployment.md", "Install on Debian")[0], user="user")
    assert unit_property(machine, "ActiveState") == "inactive"


def install_archive(machine):
    machine.run(commands("deployment.md", "Install from the archive")[0], user="user")
    machine.run(commands("deployment.md", "systemd")[0], user="user")
    assert unit_property(machine, "ActiveState") == "inactive"


def create_cluster(machine):
    machine.run(commands("deployment.md", "Install on Debian")[1], user="user")
    check_ready(machine)


def join(machine, invitation):
    script = commands("deployment.md", "Install on Debian")[2]
    machine.run(script.replace("INVITATION", invitation), user="user")


def upgrade_package(machine, release):
    """Installs the same files with a higher version."""
    tree = machine.folder / "next"
    run("dpkg-deb", "--raw-extract", *release.glob("*_amd64.deb"), tree)
    run("sed", "-i", "/^Version:/s/$/+next/", tree / "DEBIAN/control")
    run("dpkg-deb", "-Znone", "--build", tree)
    machine.upload(tree.with_suffix(".deb"), "/home/user")
    machine.run("sudo apt install ./next.deb", user="user")


def upgrade_archive(machine, _release):
    machine.run(commands("deployment.md", "Install from the archive")[0], user="user")
    machine.run("systemctl restart grapevine")


def write_command(prefix, count):
    """The command writes keys in order. The value of each key is its prefix."""
    return f'{CURL} -X PUT -d {prefix} -o /dev/null "{URL}/v1/kv/{prefix}-[1-{count}]"'


def check_writes(machine, counts):
    check_ready(machine)
    for prefix, count in counts.items():
        assert machine.run(f'{CURL} "{URL}/v1/kv/{prefix}-[1-{count}]"').stdout == prefix * count


def cut_power_during_writes(machine, prefix):
    """Returns the number of acknowledged writes. The console carries them out of the machine."""

    def acknowledged():
        console = (machine.folder / "console.log").read_text(errors="replace")
        return max(map(int, re.findall(rf"{prefix}-(\d+)=20\d", console)), default=0)

    writer = write_command(prefix, 1_000_000) + r" -w '%{stderr}%{url}=%{http_code}\n'"
    machine.run(f"{writer} &>/dev/ttyS0 &")
    retry("the writes", lambda: acknowledged() >= 100)
    machine.cut_power()
    return acknowledged()


def wait_for_nightly_backup(machine):
    """Sets the clock to the next run of the timer. Returns the paths of all backups."""
    last_run = unit_property(machine, "InvocationID", "grapevine-backup")
    due = unit_property(machine, "NextElapseUSecRealtime", "grapevine-backup.timer")
    machine.run(f"date --set '{due} + 1 minute'")
    machine.until(f"[ \"$(systemctl show -P InvocationID grapevine-backup)\" != '{last_run}' ]")
    machine.until("[ $(systemctl show -P ActiveState grapevine-backup) != activating ]")
    assert unit_property(machine, "Result", "grapevine-backup") == "success"
    return machine.run(f"find {BACKUPS} -name '*.backup' | sort").stdout.split()


def restore_nightly_backup(machine):
    machine.run("echo KEEP=2 >/etc/default/grapevine-backup")
    wait_for_nightly_backup(machine)
    _, second = wait_for_nightly_backup(machine)
    oldest, newest = wait_for_nightly_backup(machine)
    assert oldest == second
    assert metric(machine, "grapevine_backup_timestamp_seconds") > 0

    machine.run("cp /etc/grapevine/setup/cluster_secret /home/user/secret")
    script = commands("backups.md", "Restore a node")[1]
    machine.run(re.sub(r"\S+\.backup", newest, script), user="user")


def metric(machine, name):
    metrics = machine.run(f"{CURL} {URL}/metrics").stdout
    return float(re.search(rf"^{name} (\S+)", metrics, re.MULTILINE)[1])


def permissions(machine, path):
    return machine.run(f"stat --printf '%A %U:%G' {path}").stdout


@pytest.mark.parametrize(
    ("install", "upgrade"),
    [(install_package, upgrade_package), (install_archive, upgrade_archive)],
    ids=["package", "archive"],
)
def test_writes_survive_a_reboot_a_power_cut_an_upgrade_and_a_restore(
    machine, release, install, upgrade
):
    install(machine)
    create_cluster(machine)
    counts = {"early": 20}
    machine.run(write_command("early", 20))
    machine.reboot()
    check_writes(machine, counts)

    counts["late"] = cut_power_during_writes(machine, "late")
    machine.boot()
    check_writes(machine, counts)

    old_process = unit_property(machine, "MainPID")
    settings = machine.run(f"echo '# An edit' >>{CONFIG}; cat {CONFIG} {SETUP}/*").stdout
    upgrade(machine, release)
    assert unit_property(machine, "MainPID") != old_process
    assert machine.run(f"cat {CONFIG} {SETUP}/*").stdout == settings
    check_writes(machine, counts)

    restore_nightly_backup(machine)
    check_writes(machine, counts)
    assert "Failed with result" not in machine.run("journalctl --unit 'grapevine*'").stdout


def start_office(machine, kind):
    """Starts the first hub of a cluster beside the service. Returns an invitation."""
    machine.run(f"cd /; {IN_OFFICE} init --name office")
    machine.run(f"systemd-run --unit office {IN_OFFICE} serve")
    machine.until(f"ip netns exec office curl -sf {URL}/readyz")
    return machine.run(f"cd /; {IN_OFFICE} cluster invite --{kind} shop").stdout.strip()


def check_replication(machine):
    machine.run("grapevine kv put state open")
    machine.until(f'cd /; [ "$({IN_OFFICE} kv get state)" = open ]')


def test_a_leaf_without_a_network_delays_no_boot_and_takes_writes(machine):
    install_package(machine)
    invitation = start_office(machine, "leaf")
    machine.run("ip link set eth0 down")
    join(machine, invitation)
    assert "waiting for a hub" in unit_property(machine, "StatusText")
    machine.run("ip link set eth0 up")
    machine.until('[ "$(systemctl show -P StatusText grapevine)" = Ready ]')
    machine.run(f"test ! -e {SETUP}/invitation; test ! -e {SETUP}/cluster_secret")
    check_replication(machine)

    # This makes network-online.target wait for a link.
    machine.run("systemctl enable systemd-networkd-wait-online")
    machine.reboot()
    assert unit_property(machine, "ActiveState", "network-online.target") == "inactive"
    assert machine.run("grapevine kv get state").stdout.strip() == "open"
    machine.run("grapevine kv put state closed")
    assert wait_for_nightly_backup(machine) == []


def test_a_hub_works_in_its_sandbox_and_a_purge_keeps_data_and_backups(machine):
    # The unit lets a forbidden system call fail, which a test might not notice.
    machine.run(r"""mkdir /etc/systemd/system/grapevine.service.d
        printf '[Service]\nSystemCallErrorNumber=kill\n' >$_/strict.conf""")
    install_package(machine)
    join(machine, start_office(machine, "hub"))
    machine.until('[ "$(systemctl show -P StatusText grapevine)" = Ready ]')
    check_replication(machine)
    secret = machine.run(f"cat {SETUP}/cluster_secret").stdout
    machine.run("grapevine cluster wait --members 2; grapevine secret rotate")
    assert machine.run(f"cat {SETUP}/cluster_secret").stdout != secret
    assert wait_for_nightly_backup(machine)
    # The node reads this from /proc/stat.
    assert metric(machine, "process_start_time_seconds") > 0
    machine.run("systemctl stop grapevine office")
    assert "Failed with result" not in machine.run("journalctl --unit 'grapevine*'").stdout

    machine.run(f"echo 'no_such_setting = 1' >>{CONFIG}")
    assert machine.run("systemctl start grapevine", check=False).returncode != 0
    check_removal(machine)


def check_removal(machine):
    conffiles = machine.run("cat /var/lib/dpkg/info/grapevine.conffiles").stdout
    assert conffiles.split() == [CONFIG]
    assert machine.run("getent passwd grapevine").stdout.endswith(":/usr/sbin/nologin\n")
    machine.run("dpkg --remove grapevine")
    assert unit_property(machine, "ActiveState", "grapevine-backup.timer") == "inactive"
    assert permissions(machine, "/etc/grapevine") == "drwxr-x--- root:grapevine"
    assert permissions(machine, CONFIG) == "-rw-r--r-- root:root"
    assert permissions(machine, f"{SETUP}/cluster_secret") == "-rw------- grapevine:grapevine"

    assert "is kept" in machine.run("dpkg --purge grapevine").stdout
    machine.run(f"test ! -e {CONFIG}")
    machine.run(f"ls {DATA}/data.redb {BACKUPS}/*.backup {SETUP}/cluster_secret")
    for folder in (DATA, BACKUPS):
        assert permissions(machine, folder) == "drwx------ grapevine:grapevine"
