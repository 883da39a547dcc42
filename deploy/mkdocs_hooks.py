"""Prepares the manual for MkDocs; mkdocs.yml names this file.

The pages are written to be read in the repository. MkDocs gets a temporary copy of docs/, in which:

- each file that a page links to outside docs/ is below `repository/`, and each directory that it links to has a list of its files;
- each Mermaid diagram is an SVG from Graphviz, because Debian has no Mermaid. Only the statements in `STATEMENTS` are understood.

A strict build fails if the navigation in mkdocs.yml lacks a page of docs/.
"""

import logging
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any, Iterator

ROOT = Path(__file__).resolve().parents[1]
OUTSIDE = "repository"
INDEX = "README.md"

LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)\s#]+(?=(?:#[^)\s]*)?\))")
FENCE = re.compile(r"(^ *```.*?^ *```$)", re.S | re.M)

NODE = r'(\w+)(?:\["([^"]*)"\])?'
STATEMENTS = {
    "direction": r"flowchart (LR|TB|TD)|stateDiagram-v2",
    "group": rf"subgraph {NODE}",
    "end": r"end",
    "edge": rf"{NODE} ?(-->|---)(?:\|([^|]*)\|)? ?{NODE}(?:: (.*))?",
    "start": r"\[\*\] --> (\w+)",
}
STYLE = """compound=true; bgcolor=transparent; fontname="sans-serif"; fontsize=12; color=gray60; labeljust=l
node [shape=box, style="rounded,filled", fillcolor="#e8eaf6", color="#3f51b5", fontname="sans-serif", fontsize=12]
edge [color=gray30, fontname="sans-serif", fontsize=10]"""

staged: list[tempfile.TemporaryDirectory[str]] = []  # A directory is deleted when it leaves this list, or when MkDocs exits.


# ---- Diagrams ----


def statement(line: str) -> tuple[str, tuple[str, ...]]:
    for kind, pattern in STATEMENTS.items():
        if match := re.fullmatch(pattern, line):
            return kind, match.groups("")
    raise ValueError(f"deploy/mkdocs_hooks.py cannot draw this line of a diagram: {line}")


def graphviz_of(mermaid: str) -> str:
    statements = [statement(line.strip()) for line in mermaid.splitlines() if line.strip()]
    # Graphviz draws an edge to a group as an edge to a node of the group, cut off at the border.
    groups = {parts[0]: following[1][0] for (kind, parts), following in zip(statements, statements[1:]) if kind == "group"}
    lines, edges = [], []
    for kind, parts in statements:
        if kind == "direction":
            lines.append(f"rankdir={'LR' if parts[0] == 'LR' else 'TB'}")
        elif kind == "group":
            lines.append(f'subgraph "cluster_{parts[0]}" {{ label="{parts[1] or parts[0]}"')
        elif kind == "end":
            lines.append("}")
        elif kind == "start":
            edges += ['"[*]" [shape=point, width=0.15, fillcolor=black]', f'"[*]" -> "{parts[0]}"']
        else:
            tail, tail_label, arrow, label, head, head_label, state_label = parts
            lines += [f'"{name}"' + (f' [label="{text}"]' if text else "") for name, text in ((tail, tail_label), (head, head_label)) if name not in groups]
            options = [f'label=" {label or state_label} "', f"dir={'forward' if arrow == '-->' else 'none'}"]
            options += [f'{end}="cluster_{name}"' for end, name in (("ltail", tail), ("lhead", head)) if name in groups]
            edges.append(f'"{groups.get(tail, tail)}" -> "{groups.get(head, head)}" [{", ".join(options)}]')
    return "\n".join(["digraph {", STYLE, *lines, *edges, "}"])


def drawn(mermaid: str) -> str:
    svg = subprocess.run(["dot", "-Tsvg"], input=graphviz_of(mermaid), stdout=subprocess.PIPE, text=True, check=True).stdout
    return '<div class="diagram">' + svg[svg.index("<svg"):].replace("<svg", '<svg style="max-width: 100%; height: auto"', 1) + "</div>"


# ---- Pages ----


def site_path(source: Path) -> Path:
    """Where a file of the repository is in the copy."""
    return source.relative_to(ROOT / "docs") if source.is_relative_to(ROOT / "docs") else OUTSIDE / source.relative_to(ROOT)


def table_row(row: re.Match[str]) -> str:
    """Python-Markdown would show the backslash that protects a | in code."""
    return "`".join(text.replace("\\|", "|") if number % 2 else text for number, text in enumerate(row.group().split("`")))


def converted(source: Path, text: str, linked: list[Path]) -> str:
    """The page for MkDocs. Appends the targets of its links to `linked`. A link that leads nowhere stays, so that MkDocs reports it."""

    def relink(link: re.Match[str]) -> str:
        target = Path(os.path.normpath(source.parent / link.group()))
        if not (target.exists() and target.is_relative_to(ROOT)):
            return link.group()
        target = target / INDEX if target.is_dir() else target
        linked.append(target)
        return os.path.relpath(site_path(target), site_path(source).parent)

    def convert(part: str) -> str:
        if part.startswith("```mermaid\n"):
            return drawn(part.removeprefix("```mermaid\n").removesuffix("```"))
        if FENCE.match(part):
            return part
        return LINK.sub(relink, re.sub(r"(?m)^\|.*", table_row, part))

    return "".join(map(convert, FENCE.split(text)))


def listing(directory: Path) -> str:
    names = sorted(path.name for path in directory.iterdir() if not path.name.startswith((".", "__")))
    return f"# {directory.name}\n\n" + "".join(f"- [`{name}`]({name})\n" for name in names)


def stage(copy: Path, files: list[Path]) -> None:
    """Writes the files, and all that they link to, into the copy."""
    done: set[Path] = set()
    queue = list(files)
    for source in queue:
        if source in done:
            continue
        done.add(source)
        target = copy / site_path(source)
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.suffix == ".md":
            text = source.read_text(encoding="utf-8") if source.exists() else listing(source.parent)
            target.write_text(converted(source, text, queue), encoding="utf-8")
        else:
            shutil.copyfile(source, target)


def listed(navigation: Any) -> Iterator[str]:
    if isinstance(navigation, str):
        yield navigation
    else:
        for entry in navigation.values() if isinstance(navigation, dict) else navigation:
            yield from listed(entry)


def check_navigation(navigation: Any, pages: list[Path]) -> None:
    """Warns of each page that the navigation lacks. MkDocs 1.4 only notes those, also with --strict."""
    for page in sorted({str(site_path(page)) for page in pages} - set(listed(navigation))):
        logging.getLogger("mkdocs").warning("docs/%s is missing from nav in mkdocs.yml", page)


def anchor(heading: str, separator: str) -> str:
    """What links call a heading, by the rule that tests/lint/docs.py checks them with."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)


def on_config(config: Any) -> Any:
    staged[:] = [tempfile.TemporaryDirectory(prefix="skep-manual.")]
    config["docs_dir"] = staged[0].name
    pages = sorted((ROOT / "docs").rglob("*.md"))
    check_navigation(config["nav"], pages)
    stage(Path(staged[0].name), pages + [ROOT / "docs" / name for name in config["extra_css"]])
    config["mdx_configs"].setdefault("toc", {})["slugify"] = anchor
    return config
