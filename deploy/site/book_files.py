"""A preprocessor for mdBook that makes links to files outside docs/ work on the site.

Each such file becomes a page, so the site needs no address of the repository. A link to a missing
file stays as it is, and tests/system/book reports it.
"""

import json
import os
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
# Code comes first, so that text in it is not taken for a link.
CODE_OR_LINK = re.compile(
    r"(?P<ticks>`+).*?(?P=ticks)"
    r'|(?P<start>\]\(|\b(?:href|src|srcset)=")(?P<path>[\w./-]+)(?=[#)"])',
    re.DOTALL,
)


def site_path(file):
    """Returns the path under which mdBook knows a file."""
    if file.name == "README.md":
        file = file.with_name("index.md")
    if file.is_relative_to(DOCS):
        return file.relative_to(DOCS)
    # Web servers often hide names that begin with a dot.
    name = str(file.relative_to(ROOT)).removeprefix(".")
    return Path("project", name) if file.suffix == ".md" else Path("source", f"{name}.md")


def markdown(file):
    """Returns a page that shows a file, or lists a folder."""
    if file.suffix == ".md":
        return file.read_text()
    title = f"# `{file.relative_to(ROOT)}`\n\n"
    if file.is_file():
        return f"{title}`````{file.suffix[1:] or 'text'}\n{file.read_text()}`````\n"
    return title + "".join(
        f"- [`{entry.name}`]({file.name}/{entry.name})\n"
        if entry.is_file()
        else f"- `{entry.name}/`\n"
        for entry in sorted(file.iterdir())
    )


def relink(text, file, outside):
    """Points the links of `file` to the site, and adds their targets outside docs/ to `outside`."""

    def replace(match):
        if not match["path"]:
            return match[0]
        target = (file.parent / match["path"]).resolve()
        if (target / "README.md").exists():
            target /= "README.md"
        if not (target.exists() and target.is_relative_to(ROOT)):
            return match[0]
        if not target.is_relative_to(DOCS) and target not in outside:
            outside.append(target)
        return match["start"] + os.path.relpath(site_path(target), site_path(file).parent)

    return CODE_OR_LINK.sub(replace, text)


def chapters(items):
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def main():
    _, book = json.load(sys.stdin)
    # mdBook 0.4 calls them sections.
    *pages, parent = chapters(book.get("items") or book["sections"])
    outside = [ROOT / "README.md", ROOT / "CHANGELOG.md"]
    for page in pages:
        page["content"] = relink(page["content"], DOCS / page["source_path"], outside)
    # The list grows meanwhile, because these files have links too.
    contents = {file: relink(markdown(file), file, outside) for file in outside}
    # The last entry of SUMMARY.md is their parent.
    for number, file in enumerate(sorted(contents), 1):
        page = {
            "name": str(file.relative_to(ROOT)),
            "content": contents[file],
            "path": str(site_path(file)),
            "number": [*parent["number"], number],
            "parent_names": [parent["name"]],
            "sub_items": [],
        }
        parent["sub_items"].append({"Chapter": page})
    json.dump(book, sys.stdout)


# mdBook first asks with arguments whether its renderer is supported.
if len(sys.argv) == 1:
    main()
