"""Checks that the site has all pages, and that its own links work: book_check.py DOCS SITE"""

import os
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    """The anchors and the links of an HTML file."""

    def __init__(self, path):
        super().__init__()
        self.anchors, self.links = set(), set()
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


def main():
    docs, site = map(Path, sys.argv[1:])
    pages = {path: Page(path) for path in site.rglob("*.html")}
    if problems := sorted([*unlisted_pages(docs), *broken_links(site, pages)]):
        sys.exit("\n".join(problems))
    print(f"{site}: the links and anchors of {len(pages)} pages work")


main()
