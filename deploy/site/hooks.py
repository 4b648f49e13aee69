"""MkDocs hooks that build the site from pages that are written for GitHub."""

import json
import posixpath
import re
from pathlib import Path

from markdown.extensions.toc import slugify, unique
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File
from mkdocs.utils import get_relative_url

ROOT = Path(__file__).resolve().parents[2]
MAINTAINER_PAGES = {"architecture.md", "nats-server.md"}  # Users should not find these in a search.
search_rows = []


def on_config(config):
    """Makes a tab of each section of docs/README.md from "Tutorials" on, and a group of each table row."""
    index = (ROOT / "docs/README.md").read_text(encoding="utf-8")
    config.nav = [{"Home": "README.md"}]
    for line in index[index.index("## Tutorials"):].splitlines():
        pages = [{title: link_target(path, "", config)} for title, path in re.findall(r"\[(.+?)\]\((.+?)\)", line)]
        if line.startswith("## "):
            tab = []
            config.nav.append({line[3:]: tab})
        elif pages:
            tab += [{line.split("|")[1].strip(): pages}] if line.startswith("|") else pages


def on_files(files, config):
    for path in "deploy/site/style.css", ".build/mermaid/node_modules/@mermaid-js/tiny/dist/mermaid.tiny.js":
        files.append(File.generated(config, Path(path).name, abs_src_path=str(ROOT / path)))
    [worker] = (file for file in files if re.search(r"/workers/search\..*\.js$", file.src_uri))
    worker.abs_src_path = str(ROOT / "deploy/site/search.js")


def link_target(link, directory, config):
    """Points a link that leaves docs/ to the repository."""
    path = posixpath.normpath(posixpath.join("docs", directory, link))
    if path.startswith("docs/"):
        return link
    if not (ROOT / path.partition("#")[0]).exists():
        raise PluginError(f"broken link: {link}")
    return f"{config.extra['source_url']}/{config.extra['source_ref']}/{path}"


def indent_lists(markdown):
    """Gives list items the indent of four spaces and the blank lines that Python-Markdown needs."""
    def indent(match):
        if not match["marker"]:
            return match[0]  # A code block.
        body = indent_lists(re.sub(rf"(?m)^ {{1,{len(match['marker'])}}}", "", match["body"]))
        return "\n" + match["marker"] + body.replace("\n", "\n    ")

    return re.sub(r"(?m)^```(?s:.*?)^```$|^(?P<marker>[-*] |\d+\. )(?P<body>.*(?:\n+ .*)*)", indent, markdown)


def home_page(index):
    """Gives docs/README.md the introduction and the known limits of the repository's README."""
    def link_from_docs(link):
        path = "README.md" + link[0] if link[0].startswith("#") else link[0]
        return posixpath.relpath(path, "docs")

    readme = re.sub(r"(?<=\]\()[^):]+(?=\))", link_from_docs, (ROOT / "README.md").read_text(encoding="utf-8"))
    sections = re.split(r"(?m)^(?=## )", readme)
    [limits] = (section for section in sections if section.startswith("## Status and known limits"))
    return sections[0] + index[index.index("To try it,"):].replace("## Tutorials", limits + "## Tutorials")


def on_page_markdown(markdown, page, config, files):
    if page.is_homepage:
        markdown = home_page(markdown)
    if page.file.src_uri in MAINTAINER_PAGES:
        page.meta["search"] = {"exclude": True}
    directory = posixpath.dirname(page.file.src_uri)
    markdown = re.sub(r"(?<=\]\()\.\./[^)]*", lambda link: link_target(link[0], directory, config), markdown)
    markdown = re.sub(r"(?m)^( *```\w+) (\S+)$", r'\1 title="\2"', markdown)
    return indent_lists(markdown)


def on_page_content(html, page, config, files):
    """Makes a search result of each table row that starts with code, such as a setting, a header or an error."""
    anchors = set()

    def add_row(row):
        title, text = (re.sub(r"<.*?>", "", part) for part in row.groups())
        anchor = unique("row-" + slugify(title, "-"), anchors)
        search_rows.append({"location": f"{page.url}#{anchor}", "title": title, "text": text})
        return row[0].replace("<tr>", f'<tr id="{anchor}">')

    html = re.sub(r"<td>.*", lambda cell: cell[0].replace(r"\|", "|"), html)  # GitHub unescapes this in code too.
    # The many rows of compatibility.md for each header would hide the page that explains the header.
    if page.file.src_uri not in MAINTAINER_PAGES | {"reference/compatibility.md"}:
        html = re.sub(r"(?s)<tr>\s*<td>(?:<strong>)?(<code>.*?)</td>(.*?)</tr>", add_row, html)
    if 'class="mermaid"' in html:  # The theme would otherwise load Mermaid from a CDN.
        html += f'<script src="{get_relative_url("mermaid.tiny.js", page.url)}"></script>'
    return html


def on_post_build(config):
    path = Path(config.site_dir, "search/search_index.json")
    index = json.loads(path.read_bytes())
    index["docs"] += search_rows
    path.write_text(json.dumps(index))
    search_rows.clear()
