"""Machines with real addresses find each other, move, and come back from a backup.

All traffic, multicast too, stays on a bridge in a network namespace of the test.
"""

import contextlib
import json
import re
import subprocess
import sys
import time

import pytest

from support.hosts import READY, Host
from support.namespaces import private_mounts, private_network
from support.nodes import retry
from support.sandbox import shell, until
from support.tools import ROOT, require

pytestmark = pytest.mark.needs_root

SECRET = ".config/grapevine/cluster_secret"
LISTENING = READY.replace("readyz", "ping")
# Sends announcements with new names and wrong tags, as fast as it can, for five seconds.
FLOOD = """
import os, socket, struct, time
def name(text):
    return b"".join(bytes([len(label)]) + label.encode() for label in text.split(".")) + b"\\0"
def record(owner, kind, data):
    return name(owner) + struct.pack(">HHIH", kind, 1, 4500, len(data)) + data
sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton("10.8.0.9"))
service, end, count = "_grapevine._tcp.local", time.monotonic() + 5, 0
while time.monotonic() < end:
    tag, count = os.urandom(16).hex(), count + 1
    location = struct.pack(">HHH", 0, 0, 1024 + count % 60000) + name(f"{tag}.local")
    records = [record(service, 12, name(f"{tag}.{service}"))]
    records += [record(f"{tag}.{service}", 33, location)]
    records += [record(f"{tag}.local", 1, socket.inet_aton("10.8.0.9"))]
    header = struct.pack(">6H", 0, 0x8400, 0, 3, 0, 0)
    sender.sendto(header + b"".join(records), ("224.0.0.251", 5353))
print(count)
"""
SNIFF = """
import socket, sys
ALL_PROTOCOLS, SO_RCVBUFFORCE = 3, 33
line = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS))
line.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 26)
with open(sys.argv[1], "wb", buffering=0) as file:
    print(flush=True)
    while True:
        file.write(line.recv(1 << 17))
"""


class Machine(Host):
    def serve(self, flags="", wait=LISTENING):
        self.run(f"grapevine serve {flags} >/dev/null 2>>node.log & echo $! >pid\n{wait}")

    def stop(self, signal="TERM"):
        self.run(f"kill -{signal} $(cat pid)")
        # A process that has ended has no program, even before its parent has collected it.
        until("the end of the node", lambda: not self.run("readlink /proc/$(cat pid)/exe || true"))

    def lose_disk(self):
        self.stop("KILL")
        self.run("rm -r .local")

    def move(self, ip):
        """The router of the new network drops all packets for other networks."""
        router = ip.rsplit(".", 1)[0] + ".254"
        self.run(f"""ip address flush dev eth0; ip address add {ip}/24 dev eth0
            ip neighbour replace {router} lladdr 02:00:00:00:00:01 dev eth0
            ip route add default via {router}""")

    def invite(self, flags):
        return self.run(f"grapevine cluster invite {flags}").strip()

    def status(self):
        return json.loads(self.run("grapevine cluster status --json"))

    def get(self, key):
        return self.run(f"grapevine kv get {key} 2>/dev/null || true").strip()


@pytest.fixture
def machine(program, tmp_path):
    """A function that adds a machine, with the next address of 10.8.0.0/24."""
    require("ip", "iproute2")
    require("curl", "curl")
    (tmp_path / "grapevine").symlink_to(program)
    machines = []

    def add(name, ip=None):
        machines.append(Machine(tmp_path, name, ip or f"10.8.0.{len(machines) + 1}"))
        return machines[-1]

    with private_mounts(), private_network():
        shell("ip link add switch type bridge mcast_snooping 0; ip link set switch up")
        yield add
        for added in machines:
            added.kill()
            print(f"--- {added.name}\n{added.read('node.log')[-4000:]}")


@contextlib.contextmanager
def sniffing(path):
    """Writes all packets between the machines to a file."""
    process = subprocess.Popen([sys.executable, "-c", SNIFF, path], stdout=subprocess.PIPE)
    with process:
        process.stdout.readline()
        try:
            yield
        finally:
            process.kill()


def blocks(page, heading):
    """Returns the machine and the script of each block in a section that names its machine."""
    guide = (ROOT / "docs/operations" / page).read_text()
    section = guide.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    found = re.findall(r"(?s)```sh\n# On (\w+)\n(.*?)```", re.sub(r"(?m)^ +", "", section))
    assert found, f"{heading} in {page} has no commands"
    return found


def follow(page, heading, machines):
    """Runs the blocks of a section on their machines. Returns the output of the last."""
    output = ""
    for name, block in blocks(page, heading):
        script = block.replace("INVITATION", "".join(re.findall(r"gvinvite1_\S+", output)))
        # This stands for the second terminal.
        background = rf"\g<0> >/dev/null 2>>node.log & echo $! >pid\n{READY}"
        output = machines[name].run(re.sub(r"(?m)^grapevine serve.*", background, script))
    return output


def test_the_guide_starts_three_machines_that_have_no_warning(machine):
    hubs = {name: machine(name) for name in ("hub1", "hub2", "hub3")}
    output = follow("cluster.md", "Start a cluster", hubs)
    assert all(name in output for name in hubs)
    assert [hub.status()["warnings"] for hub in hubs.values()] == [[], [], []]


def test_the_remote_client_of_the_guide_outlasts_a_hub(machine):
    hubs = {name: machine(name) for name in ("hub1", "hub2", "hub3")}
    desk = machine("desk")
    follow("cluster.md", "Start a cluster", hubs)
    (_, on_hub), (_, on_desk) = blocks("cluster.md", "Connect a client")
    hubs["hub1"].run(on_hub)
    desk.run(f"cp {hubs['hub1'].home}/desk.token .")
    for number, (name, hub) in enumerate(hubs.items(), 1):
        desk.run(f"cp {hub.home}/.config/grapevine/cert.pem {name}.pem")
        desk.run(f"echo 10.8.0.{number} {name} >>hosts")
    (desk.home / "script").write_text(on_desk)
    run = "unshare --mount sh -ec 'mount --bind hosts /etc/hosts; . ./script'"
    assert desk.run(run).split()[-1] == "hello"
    hubs["hub1"].stop("KILL")
    assert desk.run(run).split()[-1] == "hello"


@pytest.mark.slow
def test_an_absent_clinic_returns_by_the_steps_of_the_guide(machine):
    hub, clinic = machine("hub1"), machine("clinic")
    hub.run("grapevine init --max-offline-s 10")
    hub.serve(wait=READY)
    clinic.serve(f"--join {hub.invite('--leaf clinic --write clinics/clinic/')}", READY)
    # The hub notices a stop at once, but a dead line only after 90 s.
    clinic.stop()
    clinic.run("ip link set eth0 down")
    clinic.serve()
    for node in hub, clinic:
        node.run(f"""grapevine map put clinics/clinic/ann '{{"seen_at": "{node.name}"}}'""")
    retry("the eviction", lambda: "absent for" in hub.run("grapevine cluster status"), 120)

    clinic.run("ip link set eth0 up")
    output = follow("fleet.md", "Return after a long absence", {"hub1": hub, "clinic": clinic})
    assert re.search(r"clinic +leaf +ok", output)
    assert re.search(r'clinics/clinic/ann .* seen_at +"?hub1"? +"?clinic', output)


@pytest.mark.slow
def test_the_commands_on_sharding_run_in_order_and_keep_a_key(machine):
    host = machine("host")
    page = (ROOT / "docs/operations/sharding.md").read_text()
    script = "".join(re.findall(r"(?s)```sh\n(.*?)```", page))
    assert host.run(f"export TMPDIR=$PWD\n{script}").count("hello") == 2


def test_nothing_of_the_guide_crosses_the_line_in_clear(machine):
    hubs = {name: machine(name) for name in ("hub1", "hub2", "hub3")}
    desk = machine("desk")
    capture = desk.home / "line"
    with sniffing(capture):
        follow("cluster.md", "Start a cluster", hubs)
        setup = hubs["hub1"].home / ".config/grapevine"
        desk.run(f"cp {setup}/cert.pem {setup}/admin.token .")
        hosts = "unshare --mount sh -ec 'mount --bind hosts /etc/hosts; . ./script'"
        (desk.home / "hosts").write_text("10.8.0.1 hub1\n")
        guide = (ROOT / "docs/operations/security.md").read_text()
        (desk.home / "script").write_text(re.search(r"(?s)# On desk\n(.*?)```", guide)[1])
        assert "hello from afar" in desk.run(hosts)
        hubs["hub3"].run("grapevine cluster wait")
        assert hubs["hub3"].get("greeting") == "hello from afar"
        refusal = desk.run(
            "grapevine kv get greeting --node 10.8.0.1 --token-file admin.token 2>&1 || true"
        )
        assert "--allow-plaintext" in refusal
        plain = "curl -s -w ' %{http_code}' http://10.8.0.1:7801"
        assert re.search("allow_plaintext.* 503$", desk.run(f"{plain}/v1/kv/greeting"))
        assert desk.run(f"{plain}/readyz").endswith(" 200")
        # The sniffer can be behind, and this is the last request.
        until("the request in the capture", lambda: b"GET /readyz" in capture.read_bytes())
    line = capture.read_bytes()
    assert b"hello from afar" not in line
    assert desk.read("admin.token").strip().split(".")[-1].encode() not in line


def test_a_hub_keeps_its_own_certificate_and_serves_plain_clients_only_by_a_setting(machine):
    hub, desk = machine("hub"), machine("desk")
    printed = hub.run("grapevine init --http 10.8.0.1:7801 --redis 10.8.0.1:6379")
    setup = hub.home / ".config/grapevine"
    desk.run(f"cp {setup}/cert.pem {setup}/admin.token .")
    ready = READY.replace("127.0.0.1", "10.8.0.1")
    hub.serve(wait=ready)
    hub.run("grapevine kv put greeting hello")
    assert "hub" in desk.run(re.search("grapevine cluster status .*", printed)[0])
    headers = desk.run("curl -si --cacert cert.pem https://10.8.0.1:7801/ping")
    assert "pong" in headers and "strict-transport" not in headers
    redis = "printf 'PING\\r\\nQUIT\\r\\n' | curl -s telnet://10.8.0.1:6379"
    assert "allow_plaintext" in desk.run(redis)

    hub.stop()
    hub.serve("--allow-plaintext", ready)
    assert (setup / "cert.pem").read_text() == desk.read("cert.pem")
    get = "grapevine kv get greeting --token-file admin.token --node"
    assert desk.run(f"{get} 10.8.0.1 --allow-plaintext").strip() == "hello"
    assert desk.run(f"{get} https://10.8.0.1:7801 --ca cert.pem").strip() == "hello"
    assert "allow_plaintext" not in desk.run(redis)
    # The connection decides whether a password is safe, and not the certificate of the node.
    login = 'curl -s -u "x:$(cat admin.token)" -X PROPFIND http://10.8.0.1:7801/dav/'
    assert "only over https" in desk.run(login)


def test_no_part_of_the_password_of_a_proxy_is_in_a_message(machine):
    hub, shop = machine("hub"), machine("shop")
    hub.run("grapevine init")
    hub.serve(wait=READY)
    invitation = hub.invite("--leaf shop --seed https://10.8.0.1:1/")
    for password in ("hunter/2", "hunter#2", "77/hunter", "x@hunter"):
        proxy = f"HTTPS_PROXY='http://shop:{password}@10.8.0.1:1'"
        shop.run(f"{proxy} grapevine serve --join {invitation} >node.log 2>&1 & echo $! >pid")
        until("the advice", lambda: "HTTPS_PROXY must be escaped" in shop.read("node.log"))
        shop.run("kill -KILL $(cat pid) || true")
        assert "hunter" not in shop.read("node.log") and "shop:77" not in shop.read("node.log")
        shop.run("rm node.log")
    for flags in ("serve --seed", "cluster status --node"):
        refusal = shop.run(f"grapevine {flags} https://ann:hunter/2@hub 2>&1 || true")
        assert refusal and "hunter" not in refusal


def test_a_restored_hub_takes_the_place_of_the_lost_one_and_its_leaf_syncs(machine):
    lost, shop = machine("office"), machine("shop")
    lost.run("grapevine init")
    lost.serve(wait=READY)
    shop.serve(f"--join {lost.invite('--leaf shop')}", READY)
    lost.run("grapevine kv put before 1; grapevine backup -o monday.backup")
    shop.run("grapevine kv put after 2; grapevine cluster wait")
    lost.kill()
    lost.run("ip link delete eth0")
    shop.run("grapevine kv put offline 3")

    new = machine("hub1", "10.8.0.1")
    # A real replacement takes longer than the shop remembers the old hardware address.
    shop.run("ip neighbour flush all")
    new.run(f"cp {lost.home}/monday.backup .; cp {lost.home}/{SECRET} secret")
    follow("backups.md", "Restore a node", {"hub1": new})
    assert [new.get(key) for key in ("before", "after", "offline")] == ["1", "2", "3"]
    members = [(member["name"], member["alive"]) for member in new.status()["members"]]
    assert members == [("office", True), ("shop", True)]
    assert "already has the cluster secret" in new.run("! grapevine init 2>&1")

    # At another address, the printed command makes the cluster whole.
    new.kill()
    shop.kill()
    moved = machine("moved")
    printed = moved.run(f"cd {new.home}; grapevine restore monday.backup --secret-file secret 2>&1")
    assert "10.8.0.4:7901" in printed and "TLS" in printed
    moved.serve()
    moved.run(re.search(r"grapevine cluster forget \w+", printed)[0] + " --yes")
    assert [member["name"] for member in moved.status()["members"]] == ["office", "shop"]


def test_hubs_with_addresses_that_others_cannot_use_name_the_flag(machine):
    seed, forgetful, mistaken = machine("seed"), machine("forgetful"), machine("mistaken")
    seed.run("grapevine secret new --out secret")
    flags = f"--cluster-secret-file {seed.home}/secret"
    seed.serve(f"{flags} --peer 0.0.0.0:7901")
    flags += " --seed 10.8.0.1:7901"
    forgetful.serve(flags)
    mistaken.serve(f"{flags} --peer 0.0.0.0:7901 --advertise-peer 10.8.0.3:7999")
    for hub, fix in [(forgetful, "--peer 0.0.0.0:7901"), (mistaken, "--advertise-peer")]:
        until("the warning", lambda hub=hub, fix=fix: fix in str(hub.status()["warnings"]))
        assert hub.read("node.log").count(fix) == 1
    assert seed.status()["warnings"] == []

    forgetful.stop()
    forgetful.serve(f"{flags} --peer 0.0.0.0:7901", READY)
    assert forgetful.status()["warnings"] == []


def test_a_leaf_whose_address_changes_syncs_again_within_seconds(machine):
    hub, laptop = machine("hub"), machine("laptop")
    hub.run("grapevine init")
    hub.serve(wait=READY)
    laptop.serve(f"--join {hub.invite('--leaf laptop')}", READY)
    laptop.move("10.8.0.77")
    began = time.monotonic()
    hub.run("grapevine kv put room kitchen")
    until("the write at the leaf", lambda: laptop.get("room") == "kitchen")
    assert time.monotonic() - began < 12


def test_nodes_find_each_other_after_all_addresses_have_changed(machine):
    nodes = {name: machine(name) for name in ("hub1", "hub2", "hub3", "leaf", "late")}
    hub1, late = nodes["hub1"], nodes.pop("late")
    follow("cluster.md", "Find nodes on a LAN", nodes)
    nodes["hub3"].serve(f"--join {hub1.invite('--hub hub3')}", READY)
    nodes["leaf"].serve(f"--join {hub1.invite('--leaf leaf')}", READY)
    old_invitation = hub1.invite("--leaf late")
    hub1.run("grapevine cluster wait --members 4; grapevine secret rotate; grapevine cluster wait")

    for number, node in enumerate(nodes.values(), 11):
        node.stop()
        node.move(f"10.9.0.{number}")
    for name, node in nodes.items():
        node.serve()
        node.run(f"grapevine kv put {name} apart; grapevine counter incr edits")
        node.stop()
    began = time.monotonic()
    for node in reversed(nodes.values()):
        node.serve(wait="")
    for node in nodes.values():
        until("the merge", lambda node=node: all(node.get(name) == "apart" for name in nodes))
    print(f"the merge took {time.monotonic() - began:.1f} s")
    assert time.monotonic() - began < 15
    hub1.run("grapevine cluster wait --members 4")
    assert {node.run("grapevine counter get edits").strip() for node in nodes.values()} == {"4"}

    late.move("10.9.0.20")
    late.serve(f"--join {old_invitation}", READY)
    assert late.get("hub3") == "apart"


def test_wiped_nodes_found_no_cluster_and_another_cluster_is_ignored(machine):
    first, second, keeper, stranger = map(machine, ("first", "second", "keeper", "stranger"))
    for founder in first, stranger:
        founder.run("grapevine init --discover")
        founder.serve(wait=READY)
    for hub in second, keeper:
        hub.serve(f"--join {first.invite(f'--hub {hub.name}')}", READY)
    first.run("grapevine kv put plan secret; grapevine cluster wait --members 3")
    keeper.stop()
    for hub in first, second:
        hub.lose_disk()
        hub.run("rm node.log")
    for hub in first, second:
        hub.serve()
    for hub in first, second:
        until("the link", lambda hub=hub: "a peer is connected" in hub.read("node.log"))
        # Nodes with plain seeds found their cluster within this wait.
        ready = "! curl -fs --retry 3 --retry-delay 1 http://127.0.0.1:7801/readyz"
        assert "not met" in hub.run(f"{ready}; curl -s http://127.0.0.1:7801/readyz")
    keeper.serve()
    for hub in first, second:
        until("the data", lambda hub=hub: hub.get("plan") == "secret")
    assert stranger.status()["refused"] == []
    assert "found a hub" not in stranger.read("node.log")


def test_the_first_hub_begins_no_second_cluster_after_the_loss_of_its_data(machine):
    first, second = machine("first"), machine("second")
    first.run("grapevine init")
    first.serve(wait=READY)
    second.serve(f"--join {first.invite('--hub second')}", READY)
    first.run("grapevine kv put plan secret; grapevine cluster wait --members 2")
    first.lose_disk()
    for _ in range(2):
        assert "--seed" in first.run("! timeout 20 grapevine serve 2>&1")
    first.serve("--seed 10.8.0.2:7901", READY)
    assert first.get("plan") == "secret"


def test_a_flood_of_announcements_takes_no_memory_and_ends_no_link(machine):
    hubs = {name: machine(name) for name in ("hub1", "hub2")}
    follow("cluster.md", "Find nodes on a LAN", hubs)
    hub, attacker = hubs["hub1"], machine("attacker", "10.8.0.9")
    hub.run("grapevine cluster wait --members 2")

    def resident_kib():
        return int(hub.run("grep RssAnon /proc/$(cat pid)/status").split()[1])

    before, links = resident_kib(), hub.read("node.log").count("a peer is connected")
    (attacker.home / "flood.py").write_text(FLOOD)
    sent = int(attacker.run(f"{sys.executable} flood.py"))
    print(f"{sent} announcements, {resident_kib() - before} KiB more")
    assert resident_kib() - before < 8 * 1024
    assert "10.8.0.9" not in hub.read("node.log")
    hub.run("grapevine kv put after flood; grapevine cluster wait")
    assert hub.read("node.log").count("a peer is connected") == links


def test_without_multicast_a_node_says_so_once_and_works(machine):
    hub = machine("hub")
    hub.run("ip link set eth0 down; grapevine init --discover")
    hub.serve(wait=READY)
    hub.run("grapevine kv put works yes; ip link set eth0 up")
    leaf = machine("leaf")
    leaf.serve(f"--join {hub.invite('--leaf leaf --seed 10.8.0.200:7901')}", READY)
    assert leaf.get("works") == "yes"
    assert hub.read("node.log").count("cannot use multicast") == 1


@pytest.fixture(scope="module")
def avahi():
    """Installs Avahi while the test can still reach the network."""
    return require("avahi-daemon", "avahi-daemon")


@pytest.mark.slow
def test_discovery_runs_beside_avahi(avahi, machine, tmp_path):
    hub, leaf = machine("hub"), machine("leaf")
    (tmp_path / "avahi.conf").write_text("[server]\nenable-dbus=no\n")
    shell("mount -t tmpfs tmpfs /run")
    hub.run(f"{avahi} -f ../avahi.conf --no-drop-root --no-chroot 2>avahi.log &")
    until("Avahi", lambda: "startup complete" in hub.read("avahi.log"))
    hub.run("grapevine init --discover")
    hub.serve(wait=READY)
    leaf.serve(f"--join {hub.invite('--leaf leaf --seed 10.8.0.200:7901')}", READY)
    assert "cannot use multicast" not in hub.read("node.log")
