"""Clusters and libraries for the tests with Redis clients."""

import os
from pathlib import Path

import django
import pytest
from django.conf import settings

from support.nodes import DevCluster
from support.tools import ROOT, npm_install


@pytest.fixture
def dev(program, tmp_path):
    """Two empty nodes with the default settings."""
    with DevCluster(program, tmp_path, 2) as dev:
        yield dev


@pytest.fixture(scope="session")
def tour():
    """Pairs of a command and a regular expression for the words of its reply."""
    lines = (ROOT / "tests/data/redis/tour.txt").read_text().splitlines()
    return [line.split(" => ") for line in lines]


@pytest.fixture(scope="session")
def javascript_env():
    """The environment in which Node.js finds the libraries of package.json."""
    return os.environ | {"NODE_PATH": str(npm_install(Path(__file__).parent))}


@pytest.fixture(scope="session")
def django_settings():
    """Configures Django, which a process can do only once."""
    engine = "django.contrib.sessions.backends.cache"
    settings.configure(SESSION_ENGINE=engine, SECRET_KEY="only for this test")
    django.setup()
