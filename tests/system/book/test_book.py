"""Builds the site from docs/ into target/book, and checks its links, anchors and diagrams.

The site includes README.md, CHANGELOG.md and every other file that a page links to, so the tests
check their links too.
"""

import os
import shutil
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pytest

from support.tools import ROOT, require, run, skip


@pytest.fixture(scope="module")
def mdbook():
    """The path of mdBook. Debian 12 has no package for it, but conda-forge has one."""
    if path := shutil.which("mdbook"):
        return Path(path)
    prefix = ROOT / "target/mdbook"
    path = prefix / "bin/mdbook"
    if not path.exists() and shutil.which("micromamba"):
        create = ["micromamba", "create", "--yes", "--prefix", prefix, "-c", "conda-forge"]
        run("timeout", 180, *create, "mdbook", check=False)
    if not path.exists():
        skip("mdbook is missing (conda-forge, or cargo install mdbook --locked)")
    return path


@pytest.fixture(scope="module")
def site(mdbook):
    require("npm", "npm")
    run("deploy/site/build", env=os.environ | {"PATH": f"{os.environ['PATH']}:{mdbook.parent}"})
    return ROOT / "target/book"


class Page(HTMLParser):
    """The anchors and the links of an HTML file."""

    def __init__(self, path):
        super().__init__()
        self.anchors = set()
        self.links = set()
        self.feed(path.read_text())

    def handle_starttag(self, tag, attributes):
        for name, value in attributes:
            if name == "id":
                self.anchors.add(value)
            elif name in ("href", "src", "srcset") and tag != "base":
                self.links.add(value)


def unlisted_pages(docs):
    summary = (docs / "SUMMARY.md").read_text()
    for path in docs.rglob("*.md"):
        if path.name != "SUMMARY.md" and f"({path.relative_to(docs)})" not in summary:
            yield f"{path}: add it to SUMMARY.md"


def broken_links(site, pages):
    for path, page in pages.items():
        for link in page.links:
            url = urlsplit(link)
            if url.scheme:
                continue
            target = Path(os.path.normpath(path.parent / unquote(url.path))) if url.path else path
            if not (target.is_relative_to(site) and target.is_file()):
                yield f"{path}: {link}: no such file"
            elif url.fragment and target in pages:
                if unquote(url.fragment) not in pages[target].anchors:
                    yield f"{path}: {link}: no such anchor"


def test_the_summary_lists_every_page():
    problems = sorted(unlisted_pages(ROOT / "docs"))
    assert not problems, "\n".join(problems)


def test_every_link_within_the_site_has_a_target(site):
    pages = {path: Page(path) for path in site.rglob("*.html")}
    assert pages
    problems = sorted(broken_links(site, pages))
    assert not problems, "\n".join(problems)


def test_a_browser_without_a_network_draws_every_diagram(site, tmp_path):
    shell = "chromium-headless-shell"
    chromium = shutil.which("chromium") or require(shell, shell, "fonts-liberation")
    flags = ["--headless", f"--user-data-dir={tmp_path}", "--host-resolver-rules=MAP * ~NOTFOUND"]
    if os.geteuid() == 0:
        flags.append("--no-sandbox")
    source = '<code class="language-mermaid'
    pages = [path for path in site.rglob("*.html") if source in path.read_text()]
    assert pages
    for path in pages:
        dom = run(chromium, *flags, "--virtual-time-budget=10000", "--dump-dom", path.as_uri())
        assert dom.stdout.count('<figure class="diagram"') == path.read_text().count(source), path
