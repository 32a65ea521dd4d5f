"""What one file with the certificates of several nodes means to each client in the manual."""

import datetime
import sys

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from support.nodes import ENVIRONMENT, host_and_port
from support.tools import ROOT, require, run

PYTHON = "import sys, grapevine as g; g.Client(sys.argv[1], ca=sys.argv[2]).request('GET', '/ping')"


@pytest.fixture
def trusting_clients(program):
    """A function that returns the clients that reach `node` over TLS if they trust `ca`."""

    def trusting_clients(node, ca, among=ALL):
        url = f"https://localhost:{host_and_port(node.http)[1]}"
        health = [program, "health", "--node", url]
        commands = {
            "--ca": ([*health, "--ca", ca], {}),
            "SSL_CERT_FILE": (health, {"SSL_CERT_FILE": ca}),
            "curl": ([require("curl", "curl"), "--cacert", ca, f"{url}/ping"], {}),
            "Node": ([require("node"), "-e", f"fetch('{url}/ping')"], {"NODE_EXTRA_CA_CERTS": ca}),
            "Python": (
                [sys.executable, "-c", PYTHON, url, ca],
                {"PYTHONPATH": ROOT / "clients/python/src"},
            ),
        }
        results = {
            name: run(*command, env=ENVIRONMENT | variables, check=False)
            for name, (command, variables) in commands.items()
            if name in among
        }
        return {name for name, result in results.items() if result.returncode == 0}

    return trusting_clients


ALL = {"--ca", "SSL_CERT_FILE", "curl", "Node", "Python"}


def new_certificate(program, directory, name, host):
    """Returns the settings of a node with a new certificate."""
    cert, key = directory / f"{name}.pem", directory / f"{name}.key"
    run(program, "cert", "new", "--host", host, "--cert", cert, "--key", key, env=ENVIRONMENT)
    return {"tls_cert": cert, "tls_key": key}


def join(path, *certificates):
    path.write_text("".join(tls["tls_cert"].read_text() for tls in certificates))
    return path


def test_an_old_and_a_new_certificate_are_trusted_together(
    program, start_first, trusting_clients, tmp_path
):
    both = {name: new_certificate(program, tmp_path, name, "localhost") for name in ["old", "new"]}
    ca = join(tmp_path / "both.pem", *both.values())
    for name, tls in both.items():
        assert trusting_clients(start_first(name, **tls), ca) == ALL, name


@pytest.mark.parametrize("is_self_signed", [False, True])
def test_the_key_of_a_shop_cannot_vouch_for_the_name_of_a_hub(
    program, start_first, trusting_clients, tmp_path, is_self_signed
):
    hub = new_certificate(program, tmp_path, "hub", "localhost")
    shop = new_certificate(program, tmp_path, "shop", "shop.example")
    issuer = x509.load_pem_x509_certificate(shop["tls_cert"].read_bytes())
    key = serialization.load_pem_private_key(shop["tls_key"].read_bytes(), None)
    forged = (
        x509.CertificateBuilder()
        .issuer_name(issuer.subject)
        .subject_name(issuer.subject if is_self_signed else x509.Name.from_rfc4514_string("CN=hub"))
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC))
        .not_valid_after(datetime.datetime(2100, 1, 1, tzinfo=datetime.UTC))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
        .sign(key, hashes.SHA256())
    )
    ca = join(tmp_path / "nodes.pem", shop, hub)
    shop["tls_cert"].write_bytes(forged.public_bytes(serialization.Encoding.PEM))
    assert trusting_clients(start_first("impostor", **shop), ca) == set()


@pytest.mark.parametrize("constraints", ["critical,CA:TRUE,pathlen:0", "CA:TRUE"])
def test_an_authority_vouches_for_what_it_has_signed(
    start_first, trusting_clients, tmp_path, constraints
):
    new = [require("openssl", "openssl"), "req", "-x509", "-nodes", "-config", "/dev/null"]
    new += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    for flags in [
        f"-subj /CN=ca -keyout ca.key -out ca.pem -addext basicConstraints={constraints}"
        " -addext keyUsage=keyCertSign",
        "-subj /CN=hub -keyout hub.key -out hub.pem -CA ca.pem -CAkey ca.key"
        " -addext subjectAltName=DNS:localhost",
    ]:
        run(*new, *flags.split(), cwd=tmp_path)
    node = start_first("hub", tls_cert=tmp_path / "hub.pem", tls_key=tmp_path / "hub.key")
    own_clients = {"--ca", "SSL_CERT_FILE"}
    assert trusting_clients(node, tmp_path / "ca.pem", own_clients) == own_clients


@pytest.mark.needs_root
@pytest.mark.parametrize("host_name", ["pi", "pi.shop.example"])
def test_the_certificate_of_a_node_has_all_names_of_its_machine(program, tmp_path, host_name):
    (tmp_path / "hosts").write_text("127.0.1.1 pi.shop.example pi\n")
    script = f"""mount --bind hosts /etc/hosts; hostname {host_name}
        {program} init --name till --setup-dir setup --data data"""
    unshare = ["unshare", "--mount", "--uts", "--net", "sh", "-ec", script]
    run(*unshare, cwd=tmp_path, env=ENVIRONMENT | {"HOME": tmp_path})
    certificate = x509.load_pem_x509_certificate((tmp_path / "setup/cert.pem").read_bytes())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    expected = {"localhost", "till", "till.local", "pi", "pi.local", "pi.shop.example"}
    assert set(names.get_values_for_type(x509.DNSName)) == expected
