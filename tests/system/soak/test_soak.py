"""Runs five nodes under a constant load for a long time, and fails if they leak or lose anything.

It needs Linux, and takes two hours. Version vectors grow with the first 64 crashes in the cluster,
and then share their memory. So a warm-up has one crash in each minute, and the verdict leaves it
out. Even a short run needs four minutes of it, because the number of tombstones grows until then.

A leak of less than 0.3 MiB a minute can pass the limits. The load has pauses, and uses a fixed set
of counters, groups and fenced keys.

$SOAK_GRAPEVINE        An optimized program. By default, the tests make a release build.
$SOAK_WARM_UP_MINUTES  The length of the warm-up. The default is 75.
$SOAK_MINUTES          The judged time after the warm-up, at least 3. The default is 45.
$SOAK_OUT              A new directory for soak.csv, soak.svg, the logs and the data. The default
                       is a temporary directory of pytest.
"""

import csv
import itertools
import json
import os
import re
import signal
import time
from collections import Counter
from functools import partial
from pathlib import Path
from statistics import quantiles

import pytest

from soak.load import TTL_S, Load, expect
from soak.nodes import NODES, STEADY_NODES, add_nodes
from soak.report import judge, plot
from support.nodes import Cluster, new_secret
from support.sandbox import until
from support.tools import BUILD_TIMEOUT_S, TARGET, run

WARM_UP_MINUTES = int(os.environ.get("SOAK_WARM_UP_MINUTES", 75))
JUDGED_MINUTES = int(os.environ.get("SOAK_MINUTES", 45))
TOTAL_MINUTES = WARM_UP_MINUTES + JUDGED_MINUTES

pytestmark = [pytest.mark.slow, pytest.mark.timeout(BUILD_TIMEOUT_S + 60 * TOTAL_MINUTES)]

ROUNDS_PER_SAMPLE = 9
ROUND_S = 1.5
SAMPLE_S = 15
# A node flushes its memtable in a pause. Without pauses, the memtable would grow to its limit for
# many minutes, and hide a leak.
PAUSE_S = 2
SAMPLES_PER_RESTART = 60 // SAMPLE_S
NODE_COLUMNS = ["memory_mib", "disk_mib", "tombstones", "open_files", "cpu_ms"]
TOMBSTONES = re.compile(r"(?m)^grapevine_collection_(?:garbage|remembered)_entities (\d+)")


def start(cluster, program):
    add_nodes(cluster)
    first = cluster.nodes[0]
    token = cluster.directory / "admin.token"
    run(program, "token", "bootstrap", "--data", first.data, "--out", token)
    for node in cluster.nodes:
        node.token = token.read_text().strip()
        cluster.launch(node, program)
    converge(cluster)
    first.request("PUT", "/v1/cluster/voters", {"voters": ["node1", "node3", "node4"]})


def converge(cluster):
    def agrees(node):
        members = node.request("GET", "/v1/cluster", allowed=[401, 503]).value.get("members", [])
        agreeing = [member for member in members if member["alive"] and member["agrees"]]
        return len(agreeing) == len(members) == NODES

    for node in cluster.nodes:
        until(f"{node.name} to be ready", node.is_ready)
    for node in cluster.nodes:
        until(f"all members to agree with {node.name}", partial(agrees, node))


def restarts(cluster):
    """Takes one step for each sample. A node is away for one step, after SIGTERM or SIGKILL."""
    warm_up = [signal.SIGKILL] * WARM_UP_MINUTES
    signals = itertools.chain(warm_up, itertools.cycle([signal.SIGTERM, signal.SIGKILL]))
    for node, stop in zip(itertools.cycle(cluster.nodes[STEADY_NODES:]), signals, strict=True):
        yield from range(SAMPLES_PER_RESTART - 2)
        assert all(node.is_serving for node in cluster.nodes), "a node has not become ready"
        node.send_signal(stop)
        yield
        code = node.process.wait(60)
        expect(f"the exit code of {node.name}", code, 0 if stop == signal.SIGTERM else -stop)
        node.spawn()
        yield


class Sampler:
    def __init__(self, cluster, file):
        self.cluster = cluster
        self.began = time.monotonic()
        self.cpu_s = {}
        self.samples = []
        columns = ["minute", "requests", "p50.latency_ms", "p99.latency_ms"]
        columns += [f"{node.name}.{name}" for name in NODE_COLUMNS for node in cluster.nodes]
        self.writer = csv.DictWriter(file, columns)
        self.writer.writeheader()
        self.clear_latencies()

    def clear_latencies(self) -> None:
        for node in self.cluster.nodes:
            node.latencies.clear()

    def minute(self):
        return (time.monotonic() - self.began) / 60

    def sample(self):
        latencies = [latency for node in self.cluster.nodes for latency in node.latencies]
        requests = len(latencies)
        percentiles = quantiles(latencies, n=100, method="inclusive")
        sample = {"minute": self.minute(), "requests": requests}
        sample |= {f"p{rank}.latency_ms": 1000 * percentiles[rank - 1] for rank in (50, 99)}
        for node in filter(lambda node: node.is_serving, self.cluster.nodes):
            usage = node.usage()
            cpu_s = usage.pop("cpu_s")
            usage["cpu_ms"] = 1000 * (cpu_s - self.cpu_s.get(node.process, 0)) / requests
            self.cpu_s[node.process] = cpu_s
            usage["tombstones"] = sum(map(int, TOMBSTONES.findall(node.get("/metrics"))))
            sample |= {f"{node.name}.{name}": value for name, value in usage.items()}
        self.clear_latencies()
        self.samples.append(sample)
        self.writer.writerow({name: round(value, 3) for name, value in sample.items()})


def apply_load(cluster, load, sampler, minutes):
    """The pauses keep the rate of requests constant, so that the samples are comparable."""
    schedule = restarts(cluster)
    while sampler.minute() < minutes:
        began = time.monotonic()
        load.rare_round()
        for index in range(ROUNDS_PER_SAMPLE):
            time.sleep(max(0, began + index * ROUND_S - time.monotonic()))
            load.round()
            if index == ROUNDS_PER_SAMPLE // 2:
                next(schedule)
            for node in cluster.nodes:
                if node.is_running:
                    node.is_ready()
        time.sleep(max(PAUSE_S, began + SAMPLE_S - time.monotonic()))
        sampler.sample()
    while not all(node.is_running for node in cluster.nodes):
        next(schedule)


def read_logs(cluster):
    """Prints the warnings, and returns the errors. A line that is not JSON is a panic."""
    warnings = Counter()
    errors = []
    for node in cluster.nodes:
        for line in node.log.read_text().splitlines():
            entry = json.loads(line) if line.startswith("{") else {"level": "ERROR"}
            if entry["level"] == "ERROR":
                errors.append(f"{node.name} logged {line}")
            elif entry["level"] == "WARN":
                warnings[entry.get("fields", entry)["message"]] += 1
    for message, count in warnings.most_common():
        print(f"{count} warnings: {message}")
    return errors


@pytest.fixture(scope="module")
def release_program():
    if path := os.environ.get("SOAK_GRAPEVINE"):
        return Path(path).resolve()
    run("cargo", "build", "--profile", "production", "--locked")
    return TARGET / "production/grapevine"


@pytest.fixture(scope="module")
def cluster(release_program, tmp_path_factory):
    if path := os.environ.get("SOAK_OUT"):
        directory = Path(path).resolve()
        directory.mkdir(parents=True)
    else:
        directory = tmp_path_factory.mktemp("soak")
    print(f"soak.csv, soak.svg and the logs go to {directory}")
    secret = new_secret(release_program, directory / "secret")
    # By default, SIGTERM ends pytest at once, and the nodes would keep running.
    handler = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with Cluster(directory, secret=secret) as cluster:
            start(cluster, release_program)
            yield cluster
    finally:
        signal.signal(signal.SIGTERM, handler)


@pytest.fixture(scope="module")
def load(cluster):
    return Load(cluster)


@pytest.fixture(scope="module")
def samples(cluster, load):
    """Runs the load once for all tests, and returns the measurements."""
    assert JUDGED_MINUTES >= 3, "SOAK_MINUTES must be at least 3"
    with (cluster.directory / "soak.csv").open("w", buffering=1, newline="") as file:
        sampler = Sampler(cluster, file)
        apply_load(cluster, load, sampler, TOTAL_MINUTES)
    (cluster.directory / "soak.svg").write_text(plot(sampler.samples))
    return sampler.samples


def test_resource_usage_and_latency_level_off(samples):
    failures = judge(samples, WARM_UP_MINUTES)
    assert not failures, "\n".join(failures)


def test_at_most_one_request_in_200_gets_503(load, samples):
    requests = sum(sample["requests"] for sample in samples)
    print(f"{requests} requests. Steps that were refused or left out: {dict(load.refusals)}")
    assert load.refusals.total() - load.refusals["stopped"] <= requests / 200


@pytest.mark.usefixtures("samples")
def test_the_nodes_end_with_the_acknowledged_data_sound_files_and_no_logged_error(cluster, load):
    # Each value with a TTL must be gone after this time. Polling would accept a late expiry.
    time.sleep(TTL_S)
    converge(cluster)
    load.check()
    for node in cluster.nodes:
        node.send_signal(signal.SIGTERM)
        assert node.process.wait(60) == 0, node.name
        run(node.program, "verify", "--data", node.data)
    errors = read_logs(cluster)
    assert not errors, "\n".join(errors)
