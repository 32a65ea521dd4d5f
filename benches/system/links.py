"""Measures a node (the ship) behind a slow link, and prints each figure beside its goal.

    sudo python3 -m benches.system.links             all rows in parallel: about 12 minutes
    sudo python3 -m benches.system.links metered backlog-value
    sudo python3 -m benches.system.links --quick --program target/debug/grapevine default-3

The link has a round trip of 600 ms, an MTU of 1,280 and a queue of one second. It is a relay in
this script, between two TUN devices, and counts every IP byte that it sends in either direction.
Each row has its own network namespaces, which have no route to anything else and end with the
script. The nodes use a cluster secret.

The script needs Linux, root and the command `ip`. It exits with 1 if a row misses its goal.
"""

import base64
import collections
import contextlib
import ctypes
import fcntl
import multiprocessing
import os
import random
import select
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from functools import partial

from tests.system.support.nodes import Node, Refused, new_secret, proc

from .common import VCARD, argument_parser, print_header, print_row

ONE_WAY_S = 0.3
MTU = 1280
QUEUE_S = 1.0
KBIT = 1_000
MBIT = 1_000_000
DAY_S = 86_400
WRITE_PERIOD_S = 5
SHIP_IP = "10.77.1.1"
HOME_NET = "10.77.0"
# Bytes a day that a node with default settings may use at rest, by the size of the cluster.
IDLE_GOALS = {2: 58e6, 3: 130e6, 10: 420e6, 30: 1040e6}

CLONE_NEWNET = 0x40000000
PR_SET_PDEATHSIG = 1
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000
libc = ctypes.CDLL(None, use_errno=True)
now = time.monotonic


class Skipped(Exception):
    """The row cannot be measured with this program."""


def check_errno(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def end_with_parent():
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def wait_until(condition, limit_s, period_s=0.25):
    """Returns the seconds until `condition` held, or None after `limit_s`."""
    start = now()
    while not condition():
        if now() - start > limit_s:
            return None
        time.sleep(period_s)
    return now() - start


def size(count):
    for unit, factor in ("GB", 1e9), ("MB", 1e6), ("kB", 1e3):
        if abs(count) >= factor:
            return f"{count / factor:.3g} {unit}"
    return f"{count:.0f} B"


class Site:
    """A new network namespace, with a TUN device as its only way out."""

    def __init__(self, addresses, other_net):
        with self.restored():
            check_errno(libc.unshare(CLONE_NEWNET))
            self.namespace = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
            # Otherwise the kernel sends router solicitations over the link.
            with contextlib.suppress(FileNotFoundError):
                with open("/proc/sys/net/ipv6/conf/default/disable_ipv6", "w") as setting:
                    setting.write("1")
            self.tun = os.open("/dev/net/tun", os.O_RDWR)
            fcntl.ioctl(self.tun, TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN | IFF_NO_PI))
            commands = ["link set lo up", f"link set wan mtu {MTU} up"]
            commands += [f"address add {address}/32 dev wan" for address in addresses]
            commands += [f"route add {other_net} dev wan"]
            subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)

    @staticmethod
    @contextlib.contextmanager
    def restored():
        before = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        try:
            yield
        finally:
            check_errno(libc.setns(before, CLONE_NEWNET))
            os.close(before)

    @contextlib.contextmanager
    def entered(self):
        """Sockets and processes that this thread creates meanwhile belong to the site."""
        with self.restored():
            check_errno(libc.setns(self.namespace, CLONE_NEWNET))
            yield


class Link:
    """The ship, its home, and the line between them. Each direction has the full rate."""

    def __init__(self, bits_per_s, loss=0.0, home_nodes=1):
        self.bytes_per_s = bits_per_s / 8
        self.loss = loss
        self.home_ips = [f"{HOME_NET}.{number + 1}" for number in range(home_nodes)]
        self.ship = Site([SHIP_IP], f"{HOME_NET}.0/24")
        self.home = Site(self.home_ips, SHIP_IP)
        self.is_up = lambda: True
        # Includes packets lost in transit, but not those dropped by a full queue or a down link.
        self.bytes = 0
        for source, target in (self.ship, self.home), (self.home, self.ship):
            threading.Thread(target=self.relay, args=(source.tun, target.tun), daemon=True).start()

    def relay(self, source, target):
        in_flight = collections.deque()
        busy_until = 0.0
        rng = random.Random(source)
        while True:
            pause = max(0.0, in_flight[0][0] - now()) if in_flight else None
            if select.select([source], [], [], pause)[0]:
                packet = os.read(source, 65_536)
                if self.is_up() and busy_until - now() < QUEUE_S:
                    busy_until = max(busy_until, now()) + len(packet) / self.bytes_per_s
                    self.bytes += len(packet)
                    if rng.random() >= self.loss:
                        in_flight.append((busy_until + ONE_WAY_S, packet))
            while in_flight and in_flight[0][0] <= now():
                packet = in_flight.popleft()[1]
                if self.is_up():
                    os.write(target, packet)


class SiteNode(Node):
    """A node at a site. Its HTTP port is on loopback, so requests cost the link nothing."""

    timeout_s = 600

    def __init__(self, row, name, site, ip, **settings):
        settings["peer_compression"] = "true"
        if not settings.get("join"):
            settings |= {"peer": f"{ip}:7901", "cluster_secret_file": row.secret}
        super().__init__(row.options.program, row.directory, name, **settings)
        self.site = site
        row.nodes.append(self)
        self.start()

    def spawn(self, **options):
        with self.site.entered():
            super().spawn(preexec_fn=end_with_parent, **options)

    def connect(self):
        connection = super().connect()
        with self.site.entered():
            connection.connect()
        return connection

    def put(self, key, length):
        self.call(
            "PUT", f"/v1/kv/{key}", os.urandom(length), {"Content-Type": "application/octet-stream"}
        )

    def has(self, key):
        response = self.send("GET", f"/v1/kv/{key}")
        if response.status >= 300 and response.status != 404:
            raise Refused(f"{self.name}: GET {key}", response)
        return response.status != 404

    def disk_bytes(self):
        return proc(self.process, "io", "write_bytes")


def agree(nodes):
    return len({node.status()["node"]["root"] for node in nodes}) == 1


def wait_for_cluster(nodes):
    def is_formed():
        return all(len(node.alive()) == len(nodes) for node in nodes) and agree(nodes)

    if wait_until(is_formed, 300, period_s=1) is None:
        raise RuntimeError("the nodes do not form a cluster")


class Row:
    """One experiment, in its own process."""

    def __init__(self, name, options, preparing):
        self.name = name
        self.options = options
        self.preparing = preparing
        self.directory = os.path.join(options.directory, name)
        self.secret = os.path.join(options.directory, "secret")
        self.nodes = []
        self.lines = []
        self.is_prepared = False
        os.mkdir(self.directory)

    def scaled(self, count):
        return max(1, round(count * self.options.scale))

    def cluster(self, link, ship_link=None, **home_settings):
        """Starts the nodes, and returns the ship and the others when they all agree."""
        seed = f"{link.home_ips[0]}:7901"
        home = [
            SiteNode(
                self,
                f"home{index + 1}",
                link.home,
                ip,
                seed=seed if index else None,
                **home_settings,
            )
            for index, ip in enumerate(link.home_ips)
        ]
        invitation = home[0].invite_leaves() if ship_link == "metered" else None
        ship = SiteNode(self, "ship", link.ship, SHIP_IP, seed=seed, join=invitation)
        wait_for_cluster([ship, *home])
        return ship, home

    def mark_prepared(self):
        if not self.is_prepared:
            self.is_prepared = True
            with self.preparing.get_lock():
                self.preparing.value -= 1

    def begin(self):
        """Waits until all rows are prepared, because preparing takes CPU time."""
        self.mark_prepared()
        wait_until(lambda: self.preparing.value == 0, 600)

    def report(self, what, measured, goal="", is_met=None):
        verdict = {True: "ok", False: "MISSED", None: ""}[is_met]
        self.lines.append((self.name, what, measured, goal, verdict))

    def run(self, results):
        end_with_parent()
        try:
            ROWS[self.name](self)
        except Skipped as reason:
            self.report("", f"skipped: {reason}")
        except Exception as error:
            self.report("", f"failed: {error!r}", is_met=False)
        finally:
            self.mark_prepared()
            for node in self.nodes:
                node.kill()
        results.put(self.lines)


def fill(node, count, length):
    """Writes values that cannot be compressed."""
    if count == 1:
        return node.put("backlog", length)
    for first in range(0, count, 500):
        writes = [
            {
                "collection": "kv",
                "op": "put",
                "key": f"backlog/{number:06}",
                "base64": base64.b64encode(os.urandom(length)).decode(),
            }
            for number in range(first, min(first + 500, count))
        ]
        results = node.call("POST", "/v1/batch", {"writes": writes}).json()
        if any(result["status"] >= 300 for result in results["results"]):
            raise RuntimeError("a write of the backlog was refused")


def absent_ship(row, link):
    """Returns a ship that is a member and is turned off, and the node at its home."""
    ship, [home] = row.cluster(link)
    ship.stop()
    return ship, home


def catch_up(link, ship, home, limit_s):
    """Starts the ship. Returns the seconds until it has all data (or None), and the bytes."""
    before = link.bytes
    ship.start()
    return wait_until(lambda: agree([ship, home]), limit_s), link.bytes - before


def send_over_tcp(link, content):
    """Sends `content` to the ship over one TCP connection. Returns the seconds and the bytes."""
    with link.home.entered():
        listener = socket.create_server((link.home_ips[0], 7000))

    def serve():
        with listener, listener.accept()[0] as connection:
            connection.sendall(content)

    threading.Thread(target=serve, daemon=True).start()
    start = now()
    received = 0
    with link.ship.entered():
        connection = socket.create_connection((link.home_ips[0], 7000))
    while received < len(content):
        received += len(connection.recv(65_536))
    return now() - start, link.bytes


def in_background(work):
    """Starts `work`, and returns a function that waits for its result."""
    results = []
    thread = threading.Thread(target=lambda: results.append(work()), daemon=True)
    thread.start()
    return lambda: thread.join() or results[0]


def outcome(seconds, traffic, limit_s):
    if seconds is None:
        return f"not finished after {limit_s:.0f} s, {size(traffic)}"
    return f"{seconds:.0f} s, {size(traffic)}"


def backlog(row, rate, loss, count, length, is_flapping=False):
    count = row.scaled(count)
    link = Link(rate, loss)
    plain_link = Link(rate, loss)
    ship, home = absent_ship(row, link)
    fill(home, count, length)
    backup = home.call("GET", "/v1/backup").body
    row.begin()
    plain = in_background(lambda: send_over_tcp(plain_link, backup))
    if is_flapping:
        start = now()
        link.is_up = lambda: (now() - start) % 60 < 30
    limit_s = row.options.limit_s
    seconds, traffic = catch_up(link, ship, home, limit_s)
    plain_seconds, plain_traffic = plain()
    what = f"{count:,} x {size(length)} at {rate // KBIT:,} kbit/s"
    what += (f", {loss:.0%} loss" if loss else "") + (", up 30 s of 60" if is_flapping else "")
    measured = (
        f"{outcome(seconds, traffic, limit_s)}; "
        f"plain TCP {plain_seconds:.0f} s, {size(plain_traffic)}"
    )
    if is_flapping:
        is_met = seconds is not None and traffic <= 1.5 * plain_traffic
        measured += f": {traffic / plain_traffic:.2f} x the bytes"
        return row.report(what, measured, "finishes, 1.5 x the bytes", is_met)
    if seconds is not None:
        measured += f": {seconds / plain_seconds:.2f} x, {traffic / plain_traffic:.2f} x"
    is_met = seconds is not None and max(seconds / plain_seconds, traffic / plain_traffic) <= 1.3
    row.report(what, measured, "1.3 x the time and bytes", is_met)


def address_book(count):
    """Returns vCards with a name, an e-mail address, phones, and for some a job or an address."""
    rng = random.Random(1)
    syllables = [
        start + end
        for start in "bcdfghjklmnprstvw"
        for end in ("a", "e", "i", "o", "an", "er", "ul")
    ]

    def words(number):
        return ["".join(rng.choices(syllables, k=rng.randint(2, 3))).title() for _ in range(number)]

    def phone():
        return f"+44 {rng.randint(7100, 7999)} {rng.randrange(10**6):06}"

    given_names = words(600)
    family_names = words(4_000)
    places = words(800)
    firms = words(500)
    titles = ["Engineer", "Manager", "Captain", "Sales Director", "Accountant", "Nurse", "Teacher"]
    lines = []
    for _ in range(count):
        given, family, firm = map(rng.choice, (given_names, family_names, firms))
        domain = rng.choice(["mail", "post", firm]) + ".example"
        lines += [
            "BEGIN:VCARD",
            "VERSION:3.0",
            f"UID:{uuid.UUID(int=rng.getrandbits(128), version=4)}",
            f"N:{family};{given};;;",
            f"FN:{given} {family}",
            f"TEL;TYPE=CELL:{phone()}",
            "EMAIL;TYPE=INTERNET:" + f"{given}.{family}@{domain}".lower(),
        ]
        if rng.random() < 0.5:
            lines += [f"ORG:{firm} Ltd", f"TITLE:{rng.choice(titles)}", f"TEL;TYPE=WORK:{phone()}"]
        if rng.random() < 0.4:
            street = f"{rng.randint(1, 200)} {rng.choice(places)} Road"
            city = rng.choice(places)
            lines += [f"ADR;TYPE=HOME:;;{street};{city};;{rng.randint(10_000, 99_999)};England"]
        if rng.random() < 0.3:
            lines += [
                f"BDAY:{rng.randint(1950, 2005)}-{rng.randint(1, 12):02}-{rng.randint(1, 28):02}"
            ]
        lines += ["END:VCARD"]
    return "".join(line + "\r\n" for line in lines).encode()


def contacts(row):
    count = row.scaled(10_000)
    link = Link(MBIT)
    ship, home = absent_ship(row, link)
    cards = address_book(count)
    created = home.call("POST", "/v1/contacts/import?group=", cards, VCARD).json()["created"]
    if created != count:
        raise RuntimeError(f"{created} of {count} contacts were imported")
    row.begin()
    seconds, traffic = catch_up(link, ship, home, row.options.limit_s)
    measured = f"{outcome(seconds, traffic, row.options.limit_s)}; vCard file {size(len(cards))}"
    is_met = seconds is not None and traffic < len(cards)
    row.report(f"{count:,} contacts at 1,000 kbit/s", measured, "fewer bytes than the file", is_met)


def counts(row, lifetime_s):
    """The home counts while the ship is off: first without idempotency keys, then with them."""
    batches = row.scaled(100)
    link = Link(64 * KBIT)
    ship, [home] = row.cluster(link, "metered", idempotency_keys_s=lifetime_s)
    writes = [{"collection": "counters", "op": "increment", "key": "sold"}] * 1_000
    limit_s = row.options.limit_s
    row.begin()

    def has_value():
        values = [node.send("GET", "/v1/counters/sold").json() for node in (ship, home)]
        return values[0].get("value") == values[1]["value"]

    for has_keys in False, True:
        ship.stop()
        for number in range(batches):
            headers = {"Idempotency-Key": str(number)} if has_keys else {}
            home.call("POST", "/v1/batch", {"writes": writes}, headers)
        time.sleep(2)
        before = link.bytes
        ship.start()
        what = f"{batches:,},000 counts, " + (f"keys of {lifetime_s} s" if has_keys else "no keys")
        report_delays(row, f"{what}: the value", [wait_until(has_value, limit_s)], 15, limit_s)
        seconds = wait_until(lambda: agree([ship, home]), limit_s)
        row.report(f"{what}: the rest", outcome(seconds, link.bytes - before, limit_s))


def small_write(row):
    link = Link(MBIT)
    ship, home = absent_ship(row, link)
    # This backlog takes more than a minute, at any scale.
    fill(home, 8_000, 1_000)
    row.begin()
    ship.start()
    delays = {(home, ship): [], (ship, home): []}
    for number in range(4):
        time.sleep(6)
        for (writer, reader), seconds in delays.items():
            key = f"{writer.name}/{number}"
            writer.put(key, 100)
            seconds.append(wait_until(partial(reader.has, key), 15, period_s=0.05))
        if any(None in seconds for seconds in delays.values()):
            break
        if agree([ship, home]):
            raise RuntimeError("the catch-up ended before the writes")
    for (writer, reader), seconds in delays.items():
        what = f"write during a catch-up, {writer.name} to {reader.name}"
        report_delays(row, what, seconds, goal_s=5, limit_s=15)


def photos(row, is_upload, prefix):
    """Edits a record behind 6 MB of its photos: while the line is up, and after it was down."""
    link = Link(MBIT, home_nodes=2)
    ship, home = row.cluster(link, "metered")
    writer, readers = (ship, home) if is_upload else (home[1], [ship])
    record = f"{prefix}-1"
    limit_s = row.options.limit_s
    row.begin()

    def attach():
        file = f"{record}/~files/{uuid.uuid4()}"
        for number in range(24):
            writer.put(f"{file}/{number:06}", 262_144)

    def edit():
        status = str(uuid.uuid4())
        writer.call("PATCH", f"/v1/maps/{record}", {"status": status})
        path = "/v1/changes?collection=maps"
        return lambda: all(status.encode() in node.call("GET", path).body for node in readers)

    def report_rest(start, before):
        is_complete = wait_until(lambda: agree(row.nodes), limit_s) is not None
        seconds = now() - start if is_complete else None
        row.report("its 6.3 MB of photos", outcome(seconds, link.bytes - before, limit_s))

    start, before = now(), link.bytes
    attach()
    delays = [wait_until(edit(), limit_s) for _ in range(4)]
    report_delays(row, "a record, while connected", delays, 8, limit_s)
    report_rest(start, before)

    ship.stop()
    link.is_up = lambda: False
    ship.start()
    attach()
    has_arrived = edit()
    link.is_up = lambda: True
    start, before = now(), link.bytes
    report_delays(
        row, "a record, with the reconnect", [wait_until(has_arrived, limit_s)], 15, limit_s
    )
    report_rest(start, before)


def report_delays(row, what, seconds, goal_s, limit_s):
    if None in seconds:
        return row.report(what, f"more than {limit_s} s", f"{goal_s} s", False)
    measured = f"{min(seconds):.1f} to {max(seconds):.1f} s"
    row.report(what, measured, f"{goal_s} s", max(seconds) <= goal_s)


def quiet(row, nodes, is_leaf):
    options = row.options
    if is_leaf and "--join" not in subprocess.check_output(
        [options.program, "serve", "--help"], text=True
    ):
        raise Skipped("this program has no --join")
    link = Link(10 * MBIT, home_nodes=nodes - 1)
    ship, home = row.cluster(link, "metered" if is_leaf else None)
    row.begin()
    time.sleep(options.settle_s)
    before = link.bytes
    time.sleep(options.idle_s)
    idle_per_s = (link.bytes - before) / options.idle_s
    goal = 2e6 if is_leaf else IDLE_GOALS[nodes]
    row.report("at rest, per day", size(idle_per_s * DAY_S), size(goal), idle_per_s * DAY_S <= goal)

    writers = {"ship": [ship], "home": [home[-1]], "both": [ship, home[-1]]}[options.writer]
    disk_before = {node: node.disk_bytes() for node in row.nodes}
    start = now()
    before = link.bytes
    for number in range(options.writes):
        writers[number % len(writers)].put(f"note/{number}", 100)
        time.sleep(max(0.0, start + (number + 1) * WRITE_PERIOD_S - now()))
    cost = (link.bytes - before - idle_per_s * (now() - start)) / options.writes
    disk = sorted((node.disk_bytes() - disk_before[node]) / options.writes for node in row.nodes)
    keys = [f"note/{number}" for number in range(options.writes)]
    if not all(node.has(key) for node in (ship, home[0]) for key in keys):
        raise RuntimeError("not all writes have arrived")
    goal = (1e3 if nodes <= 3 else 2e3) if is_leaf else 2e3 * (nodes - 1)
    row.report("isolated write of 100 B", size(cost), size(goal), cost <= goal)
    row.report(
        "its disk writes, on each node",
        f"{size(disk[0])} to {size(disk[-1])}",
        "16 kB",
        disk[-1] <= 16e3,
    )


def notice(row):
    link = Link(MBIT, home_nodes=2)
    ship, home = row.cluster(link)
    row.begin()
    killed = []
    silent = []
    limit_s = 60
    for _ in range(row.scaled(3)):
        # The pauses vary, so that the events fall at different times between two keep-alives.
        time.sleep(random.uniform(10, 20))
        home[1].kill()
        killed.append(wait_until(lambda: home[1].name not in ship.alive(), limit_s, period_s=0.1))
        home[1].start()
        wait_for_cluster(row.nodes)
        time.sleep(random.uniform(10, 20))
        link.is_up = lambda: False
        silent.append(wait_until(lambda: ship.alive() <= {ship.name}, limit_s, period_s=0.1))
        link.is_up = lambda: True
        wait_for_cluster(row.nodes)
    report_delays(row, "a killed peer is noticed", killed, 2, limit_s)
    report_delays(row, "a silent peer is noticed", silent, 15, limit_s)


ROWS = {
    "backlog-keys": lambda row: backlog(row, MBIT, 0, 20_000, 1_000),
    "backlog-value": lambda row: backlog(row, 256 * KBIT, 0, 1, 600_000),
    "backlog-lossy": lambda row: backlog(row, 128 * KBIT, 0.01, 5_000, 400),
    "contacts": contacts,
    "counts-expired": partial(counts, lifetime_s=1),
    "counts-valid": partial(counts, lifetime_s=3_600),
    "flapping": lambda row: backlog(row, MBIT, 0, 10_000, 1_000, is_flapping=True),
    "small-write": small_write,
    "photos-up": partial(photos, is_upload=True, prefix="orders"),
    "photos-down": partial(photos, is_upload=False, prefix="orders"),
    "photos-up-tag": partial(photos, is_upload=True, prefix="%7Bteam%7D"),
    "photos-down-tag": partial(photos, is_upload=False, prefix="%7Bteam%7D"),
    **{
        f"{mode}-{nodes}": partial(quiet, nodes=nodes, is_leaf=mode == "metered")
        for mode in ("metered", "default")
        for nodes in IDLE_GOALS
    },
    "notice": notice,
}


def parse_options():
    parser = argument_parser(__doc__)
    add = parser.add_argument
    add(
        "rows",
        nargs="*",
        help=f"rows, or the first word of several (default: all): {', '.join(ROWS)}",
    )
    add("--quick", action="store_true", help="short runs, which give only rough figures")
    add("--scale", type=float, help="factor for the sizes of the backlogs (default 1, quick 0.2)")
    add("--settle-s", type=float, help="pause before the time at rest (default 240, quick 15)")
    add("--idle-s", type=float, help="time at rest (default 120, quick 30)")
    add("--writes", type=int, help="number of isolated writes (default 100, quick 12)")
    add("--limit-s", type=float, help="time limit of a catch-up (default 600, quick 150)")
    add(
        "--writer",
        choices=["ship", "home", "both"],
        default="both",
        help="where isolated writes are made",
    )
    add("--keep", action="store_true", help="keep the data and the logs of the nodes")
    options = parser.parse_intermixed_args()
    defaults = {
        "scale": (1, 0.2),
        "settle_s": (240, 15),
        "idle_s": (120, 30),
        "writes": (100, 12),
        "limit_s": (600, 150),
    }
    for name, values in defaults.items():
        if getattr(options, name) is None:
            setattr(options, name, values[options.quick])
    for word in options.rows:
        if not any(word in (name, name.split("-")[0]) for name in ROWS):
            parser.error(f"there is no row {word}; the rows are {', '.join(ROWS)}")
    if not os.access(options.program, os.X_OK):
        parser.error(
            f"{options.program} is not a program; build it with `cargo build --profile production`"
        )
    words = set(options.rows or ROWS)
    options.rows = [name for name in ROWS if {name, name.split("-")[0]} & words]
    return options


def reason_to_skip():
    if sys.platform != "linux" or os.geteuid() != 0:
        return "network namespaces need Linux and root"
    if not shutil.which("ip"):
        return "the command `ip` is missing (Debian: iproute2)"
    try:
        Site([SHIP_IP], f"{HOME_NET}.0/24")
    except OSError as error:
        return f"cannot create a network namespace with a TUN device: {error}"
    return None


def main():
    options = parse_options()
    if reason := reason_to_skip():
        print(f"SKIPPED, nothing was measured: {reason}")
        return 0
    # /tmp is often in memory, where no disk writes are counted.
    options.directory = tempfile.mkdtemp(prefix="links-", dir=os.environ.get("TMPDIR", "/var/tmp"))
    processes = multiprocessing.get_context("fork")
    preparing = processes.Value("i", len(options.rows))
    results = processes.Queue()
    lines = []
    rows = [
        processes.Process(target=Row(name, options, preparing).run, args=(results,))
        for name in options.rows
    ]
    try:
        new_secret(options.program, f"{options.directory}/secret")
        for row in rows:
            row.start()
        for _ in rows:
            for line in results.get():
                print_row(*line, file=sys.stderr)
                lines.append(line)
    finally:
        for row in filter(multiprocessing.Process.is_alive, rows):
            row.kill()
        if options.keep:
            print(f"The data and the logs are in {options.directory}", file=sys.stderr)
        else:
            shutil.rmtree(options.directory, ignore_errors=True)
    print_header("row", "what", "measured", "goal: at most", "")
    for line in sorted(lines, key=lambda line: options.rows.index(line[0])):
        print_row(*line)
    return int(any(line[-1] == "MISSED" for line in lines))


if __name__ == "__main__":
    sys.exit(main())
