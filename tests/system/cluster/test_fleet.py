"""Runs "Start a fleet" of docs/operations/fleet.md behind its firewall, with nginx and a proxy."""

import re
import shutil

import pytest

from support.hosts import READY, Host
from support.namespaces import private_mounts, private_network
from support.sandbox import shell, until
from support.tools import ROOT, require

pytestmark = [pytest.mark.slow, pytest.mark.needs_root]

PAGE = (ROOT / "docs/operations/fleet.md").read_text()
GUIDE = PAGE.split("\n## Start a fleet\n")[1].split("\n## ")[0]
NAMES = ["hub1", "hub2", "office", "shop1", "shop2", "proxy"]
IPS = {name: f"10.0.0.{number}" for number, name in enumerate(NAMES, 2)}
# The words of the guide's table of ports. shop2 reaches only its proxy.
GROUPS = {"hubs": ["hub1", "hub2"], "shops": ["shop1", "proxy"], "office": ["office"]}


class FirewalledHost(Host):
    """Its firewall drops what `allow` has not named."""

    def __init__(self, scratch, name):
        super().__init__(scratch, name, IPS[name])
        self.run("""iptables -P INPUT DROP
            iptables -A INPUT -i lo -j ACCEPT
            iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT""")

    def allow(self, source, port, protocol):
        self.run(f"iptables -A INPUT -s {IPS[source]} -p {protocol} --dport {port} -j ACCEPT")


def start_nginx(office):
    """Changes the shipped configuration as the guide says. A private CA signs the certificate."""
    new_certificate = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    office.run(f"""{new_certificate} -subj /CN=ca -keyout ca.key -out ca.pem
        {new_certificate} -subj /CN=office -keyout office.key -out office.pem \
            -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE \
            -addext subjectAltName=DNS:office.example""")
    listen = re.search(r"(?s)```nginx\n(.*?)```", GUIDE)[1].replace("/etc/nginx/", "")
    server = (ROOT / "deploy/nginx/grapevine.conf").read_text().replace("listen 8080;", listen)
    server = server.replace(" one:", " hub1.example:").replace(" two:", " hub2.example:")
    server = re.sub(r"server three:.*", "", server)
    main = f"daemon off; pid nginx.pid; events {{}} http {{ access_log off;\n{server}}}"
    (office.home / "nginx.conf").write_text(main)
    office.run('nginx -p "$PWD" -e nginx.log -c nginx.conf &')


def start_proxy(proxy):
    (proxy.home / "proxy.conf").write_text("Port 3128\nConnectPort 443\nBasicAuth shop password\n")
    proxy.allow("shop2", 3128, "tcp")
    proxy.run("tinyproxy -d -c proxy.conf > proxy.log &")


def open_ports(hosts):
    rows = re.findall(r"(?m)^\| (\w+) \| (\d+)/(\w+) \| (.*?) \|", GUIDE)
    for target, port, protocol, groups in rows:
        sources = [source for group in groups.split(", ") for source in GROUPS[group]]
        for name in GROUPS[target]:
            for source in sources:
                hosts[name].allow(source, port, protocol)


@pytest.fixture
def hosts(program, tmp_path):
    require("ip", "iproute2")
    require("nginx", "nginx-light")
    require("tinyproxy", "tinyproxy-bin")
    for tool in ("iptables", "openssl", "curl"):
        require(tool, tool)
    (tmp_path / "grapevine").symlink_to(program)
    names = "".join(f"{ip} {name}.example\n" for name, ip in IPS.items())
    (tmp_path / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
    with private_mounts(), private_network():
        shell(f"""mount --bind {tmp_path}/hosts /etc/hosts
            ip link add switch type bridge; ip link set switch up""")
        hosts = {name: FirewalledHost(tmp_path, name) for name in NAMES}
        try:
            open_ports(hosts)
            start_nginx(hosts["office"])
            start_proxy(hosts["proxy"])
            for shop in ("shop1", "shop2"):
                shutil.copy(hosts["office"].home / "ca.pem", hosts[shop].home)
            yield hosts
        finally:
            for host in hosts.values():
                host.kill()
            for log in tmp_path.glob("*/*.log"):
                print(f"--- {log}\n{log.read_text()[-2000:]}")


def follow_guide(hosts):
    blocks = re.findall(r"(?s)```sh\n# On (.*?)\n(.*?)```", GUIDE)
    assert len(blocks) == GUIDE.count("```sh")
    outputs = {}
    invitation = token = ""
    for name, script in blocks:
        script = script.replace("INVITATION", invitation).replace("=TOKEN", f"={token}")
        is_sale = "receipts/" in script and name == "shop1"
        if is_sale:
            hosts[name].run("ip link set eth0 down")
        # This stands for the second terminal.
        script = re.sub(r"(?m)^grapevine serve.*", rf"\g<0> 2> node.log &\n{READY}", script)
        outputs[name] = hosts[name].run(script)
        invitation = "".join(re.findall(r"gvinvite1_\S+", outputs[name]))
        token = "".join(re.findall(r"(?m)^gv\w*\.\S+", outputs[name]))
        if is_sale:
            hosts[name].run("ip link set eth0 up; grapevine cluster wait --for 120")
    assert not any("gvinvite1_" in host.read("node.log") for host in hosts.values())
    assert outputs["shop1"].split()[0] == "250"
    assert "read catalog/; write shops/shop1/" in outputs["hub2"]
    assert '"tea"' in outputs["hub2"]
    assert outputs["hub2"].split()[-1] == "-1"


def check_scopes(hosts):
    shop = hosts["shop2"]
    assert shop.run("grapevine map get catalog/tea cents").strip() == "250"
    for command in ["map get shops/shop1/receipts/till1-0001", "map put catalog/tea {}"]:
        assert "outside the scope" in shop.run(f"! grapevine {command} 2>&1")


def check_calls_reach_each_hub(hosts):
    """Only the voter can grant a lease, whichever hub nginx tries first. That needs all data."""
    invitation = hosts["hub1"].run("grapevine cluster invite --leaf --seed https://office.example/")
    leaf = "export HOME=$PWD/full GRAPEVINE_NODE=http://127.0.0.1:7802; mkdir -p full; cd full"
    hosts["shop2"].run(f"""{leaf}
        export SSL_CERT_FILE=../ca.pem HTTPS_PROXY=http://shop:password@proxy.example:3128
        grapevine serve --join {invitation.strip()} \
            --http 127.0.0.1:7802 --peer 127.0.0.1:7902 2> node.log &
        {READY.replace("7801", "7802")}""")
    for voter in GROUPS["hubs"]:
        hosts["hub1"].run(f"grapevine cluster voters set {voter}")
        hosts["shop2"].run(f"{leaf}; grapevine lock at-{voter} -- true")


def check_failover(hosts):
    shop = hosts["shop2"]
    current = re.findall(r"a peer is connected.*(hub\d)", shop.read("node.log"))[-1]
    hosts[current].kill()
    other = hosts["hub1" if current == "hub2" else "hub2"]
    shop.run("grapevine kv put shops/shop2/state closed")
    read = "grapevine kv get shops/shop2/state 2>&1 || true"
    until("the write at the other hub", lambda: other.run(read).strip() == "closed")


def expect_log(shop, variables, text):
    """Starts the shop again with other variables, and waits for a text in its log."""
    shop.kill()
    until("the end of the node", lambda: not shop.run("ss -Hltn"))
    shop.run(f"""rm node.log
        {variables} grapevine serve --seed https://office.example/gv 2> node.log &""")
    until(f"{text!r} in the log", lambda: text in shop.read("node.log"))
    assert "hunter2" not in shop.read("node.log")


def test_two_hubs_and_a_shop_take_six_commands():
    blocks = re.findall(r"(?s)```sh\n# On .*?\n(.*?)```", GUIDE.split("## 3. Sell something")[0])
    assert len("".join(blocks).splitlines()) == 6


def test_the_guide_gives_a_fleet_that_works_through_nginx_and_a_proxy(hosts):
    follow_guide(hosts)
    check_scopes(hosts)
    check_calls_reach_each_hub(hosts)
    check_failover(hosts)
    wrong_proxy = "SSL_CERT_FILE=ca.pem HTTPS_PROXY=http://shop:hunter2@proxy.example:3128"
    expect_log(hosts["shop2"], wrong_proxy, "(proxy http://proxy.example:3128/)")
    expect_log(hosts["shop1"], "", "unknown authority")
    expect_log(hosts["shop1"], f"{wrong_proxy} NO_PROXY=.example", "a peer is connected")
