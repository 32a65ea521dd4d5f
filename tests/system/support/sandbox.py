"""Machines made of Linux namespaces, which run the pods in the tests of Kubernetes.

Each has its own network address, user and mounts, and a root directory that only root can write.
The caller must be root, in network and mount namespaces of its own: see `namespaces.py`.
"""

import os
import shlex
import subprocess
import time
from pathlib import Path

DEADLINE_S = 60
PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def shell(script, **options):
    """Runs a script that must succeed, and returns its output."""
    done = subprocess.run(["sh", "-ec", script], stdout=subprocess.PIPE, text=True, **options)
    assert done.returncode == 0, f"this failed: {script}"
    return done.stdout


def until(what, check, seconds=DEADLINE_S):
    """Calls `check` until its result is true."""
    deadline = time.monotonic() + seconds
    while not check():
        assert time.monotonic() < deadline, f"timed out while waiting for {what}"
        time.sleep(0.1)


def directory(path, owner=0, mode=0o755):
    path.mkdir(parents=True, exist_ok=True)
    path.chmod(mode)
    shell(f"chown {owner}:{owner} {path}")
    return path


class Network:
    """A bridge with IPv4 or IPv6, and a hosts file in place of DNS."""

    count = 0

    def __init__(self, scratch, programs, is_ipv6=False):
        Network.count += 1
        self.scratch, self.programs, self.machines = directory(scratch), programs, []
        self.bridge = f"bridge{Network.count}"
        self.prefix = f"fd00:{Network.count}::" if is_ipv6 else f"10.{Network.count}.0."
        self.suffix = "/64 nodad" if is_ipv6 else "/24"
        self.hosts = scratch / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        shell(f"""ip link add {self.bridge} type bridge; ip link set {self.bridge} up
            ip address add {self.prefix}1{self.suffix} dev {self.bridge}""")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for machine in self.machines:
            machine.kill()
            # pytest shows this only if the test failed.
            print(f"--- {machine.name}\n{machine.log.read_text()[-4000:]}")


class Machine:
    """It sees the folder `programs` of its network. `names` resolve to its address."""

    def __init__(self, network, name, user, names):
        network.machines.append(self)
        number = len(network.machines) + 1
        self.name, self.user, self.process, self.environment = name, user, None, {}
        self.ip = f"{network.prefix}{number}"
        self.host = f"[{self.ip}]" if ":" in self.ip else self.ip
        self.root = directory(network.scratch / f"root{number}")
        self.log = network.scratch / f"log{number}"
        self.log.touch()
        with network.hosts.open("a") as hosts:
            hosts.writelines(f"{self.ip} {alias}\n" for alias in names)
        folders = ("/usr", "/bin", "/sbin", "/lib", "/lib64")
        system = {folder: folder for folder in folders if Path(folder).exists()}
        system |= {"/dev": "/dev", "/proc": "/proc", "/etc/passwd": "/etc/passwd"}
        system |= {"/etc/hosts": network.hosts, "/opt/bin": network.programs}
        self.mount(system)
        # Without this, a name has only the first of its addresses.
        (self.root / "etc/host.conf").write_text("multi on\n")
        self.namespace = network.scratch / f"network{number}"
        self.namespace.touch()
        link = f"{network.bridge}-{number}"
        shell(f"""unshare --net={self.namespace} true
            nsenter --net={self.namespace} sh -ec '
                ip link add eth0 type veth peer name {link} netns {os.getpid()}
                ip address add {self.ip}{network.suffix} dev eth0
                ip link set lo up; ip link set eth0 up
                ip route add default via {network.prefix}1'
            ip link set {link} master {network.bridge} up""")

    def mount(self, mounts):
        for inside, outside in mounts.items():
            target = self.root / inside.lstrip("/")
            target.parent.mkdir(parents=True, exist_ok=True)
            if Path(outside).is_dir():
                target.mkdir(exist_ok=True)
            else:
                target.touch()
            shell(f"mount --rbind {outside} {target}")

    def command(self, arguments):
        """Returns the command line that runs `arguments` in the machine."""
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        enter = ["nsenter", f"--net={self.namespace}", "chroot", "--groups="]
        enter += [f"--userspec={self.user}:{self.user}", str(self.root)]
        return [*enter, "env", "-i", f"PATH=/opt/bin:{PATH}", *variables, *arguments]

    def script(self, arguments):
        return shlex.join(self.command(arguments))

    def start(self, arguments):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command(arguments), stdout=log, stderr=log)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
