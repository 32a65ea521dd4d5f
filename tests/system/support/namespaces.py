"""Moves a test into Linux namespaces of its own. This needs root."""

import contextlib
import ctypes
import os

from .sandbox import shell

# CLONE_NEWNS and CLONE_NEWNET, by the names that the namespaces have in /proc.
FLAGS = {"mnt": 0x0002_0000, "net": 0x4000_0000}


def system_call(name, *arguments):
    """Python has `os.unshare` and `os.setns` only from 3.12 on."""
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) != 0:
        error = ctypes.get_errno()
        raise OSError(error, f"{name}: {os.strerror(error)}")


@contextlib.contextmanager
def namespace(kind):
    """Runs the block in a new namespace. A process that starts in the block stays there."""
    # The return to a mount namespace resets the working directory, so `chdir` restores it.
    with open(f"/proc/thread-self/ns/{kind}") as original, contextlib.chdir("."):
        system_call("unshare", FLAGS[kind])
        try:
            yield
        finally:
            system_call("setns", original.fileno(), FLAGS[kind])


@contextlib.contextmanager
def private_network():
    """Runs the block in a network that has only loopback, where every port is free."""
    with namespace("net"):
        shell("ip link set lo up")
        yield


@contextlib.contextmanager
def private_mounts():
    """Hides the mounts that the block makes from the rest of the machine."""
    with namespace("mnt"):
        shell("mount --make-rprivate /")
        yield
