"""What the documentation must have, compared with the code: each setting of the cluster.
Its links lead somewhere, the files that it names are there, its scripts can be run, and its lines and pages are not too long.
The index leads to every page, the pages that sources name exist, and the product has each message that the troubleshooting page quotes.

usage: docs.py
"""

import glob
import os
import re
import sys
from typing import Iterator

import rules
import texts
from texts import ROOT, read

INDEX = "docs/README.md"
CONFIGURATION = "docs/reference/configuration.md"
TROUBLESHOOTING = "docs/operate/troubleshooting.md"
SELFTEST = "tests/lint/selftest.py"  # its samples name pages that do not exist

COLUMNS_MAX = 160
# For each page that people read from start to end. The reference, which has all generated pages, and the internals have no budget.
PAGE_WORDS_MAX = {"docs/tutorials": 1000, "docs/guides": 1700, "docs/concepts": 2200, "docs/operate": 2200}
PAGES_ON_CODE = ("ARCHITECTURE.md", "CONTRIBUTING.md", "docs/internals/overview.md", "docs/internals/decisions.md")


def joined(strings):
    """The text of C strings that stand beside each other."""
    return "".join(re.findall(r'"((?:[^"\\]|\\.)*)"', strings))


# ---- Pages ----


def sections(page):
    """The text below each heading of the second level."""
    parts = re.split(r"^## (.*)$", page, flags=re.M)
    return dict(zip(parts[1::2], parts[2::2]))


def rows(text):
    """The cells of each row of a table whose first cell is code."""
    for line in text.split("\n"):
        if line.startswith("| `"):
            yield [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]


def keys_of(text):
    return [key for cells in rows(text) for key in re.findall(r"`([^`]+)`", cells[0])]


def compare(page, what, code, page_has):
    code, page_has = set(code), set(page_has)
    for missing in sorted(code - page_has):
        yield f"{page}: {what} lacks {missing}"
    for gone in sorted(page_has - code):
        yield f"{page}: {what} has {gone}, which the code does not know"


# ---- The code ----


def settings(code):
    table = re.search(r"\bsettings\[\] = {(.*?)\n};", code, re.S).group(1)
    names = dict(re.findall(r'^#define (\w+) ("[^"]*")$', code, re.M))
    for row in re.findall(r"{([^{},]*),[^{}]*}", table):
        yield joined(re.sub(r"\b[A-Z_]+\b", lambda m: names[m.group(0)], row))


# ---- What must agree ----


def check_settings(page: str, code: str) -> Iterator[str]:
    yield from compare(CONFIGURATION, "settings", settings(code), keys_of(sections(page)["Settings of the cluster"]))


def anchors(page):
    """What the headings are called in links."""
    text = re.sub(r"^```.*?^```", "", page, flags=re.S | re.M)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in re.findall(r"^#+ (.*)$", text, re.M)}


def links(path: str, page: str) -> Iterator[tuple[str, str, str]]:
    """Each link of a page into the tree: as it is written, the path that it leads to, and its anchor."""
    for link in re.findall(r"\]\(([^)\s]+)\)", page):
        name, _, anchor = link.partition("#")
        if "://" not in link:
            yield link, os.path.normpath(os.path.join(os.path.dirname(path), name)) if name else path, anchor


def check_links(pages):
    """Links between the pages, which are texts by path; what is no page must be there."""
    for path, text in pages.items():
        for link, to, anchor in links(path, text):
            if to in pages and (not anchor or anchor in anchors(pages[to])):
                continue
            if to in pages or not os.path.exists(os.path.join(ROOT, to)):
                yield f"{path}: {link} leads nowhere"


def check_reachable(pages: dict[str, str]) -> Iterator[str]:
    """Links lead from the index to every page. A link to a directory leads to each README.md below it."""
    unseen, queue = set(pages) - {INDEX}, [INDEX]
    for path in queue:
        for _, to, _ in links(path, pages[path]):
            reached = {page for page in unseen if page == to or (page.startswith(to + "/") and page.endswith("/README.md"))}
            unseen -= reached
            queue += reached
    for path in sorted(unseen):
        yield f"{path}: no chain of links leads here from {INDEX}"


def check_named_pages(files: dict[str, str], pages: dict[str, str]) -> Iterator[str]:
    """Pages and their anchors, as comments, messages, scripts and units name them."""
    for path, text in files.items():
        for match in re.finditer(r"https?://\S+|\b(docs/[\w./-]+\.md)\b(?:#([\w-]+))?", text):
            page, anchor = match.groups()
            if page and (page not in pages or (anchor and anchor not in anchors(pages[page]))):
                yield f"{path}:{texts.line_at(text, match.start())}: there is no {match.group()}"


def check_messages(page: str, sources: dict[str, str]) -> Iterator[str]:
    """Code in a heading or in a row's first cell quotes a message. Each part between `...` is in one string literal of the product."""
    literals = texts.GAP.join(literal.text.replace("\n", "") for path, code in sources.items() for literal in texts.literals(path, code))
    for place in re.finditer(r"^#+ .*|^\|(?:\\.|[^|\\\n])*", page, re.M):
        for message in re.findall(r"`([^`]+)`", place.group()):
            for part in map(str.strip, message.replace("\\|", "|").split("...")):
                if part not in literals:
                    yield f'{TROUBLESHOOTING}:{texts.line_at(page, place.start())}: no message of the product has "{part}"'


def check_columns(pages):
    """Lines of prose; tables and text in frames are as wide as they must be."""
    for path, text in pages.items():
        framed = False
        for number, line in enumerate(text.split("\n"), 1):
            framed ^= line.lstrip().startswith("```")
            if len(line) > COLUMNS_MAX and not framed and not line.lstrip().startswith("|") and not line.startswith("    "):
                yield f"{path}:{number}: {len(line)} columns, at most {COLUMNS_MAX}"


def check_budgets(pages: dict[str, str]) -> Iterator[str]:
    """Words count as in `wc -w`, with tables and examples."""
    for path, text in pages.items():
        budget, count = PAGE_WORDS_MAX.get(os.path.dirname(path)), len(text.split())
        if budget is not None and count > budget:
            yield f"{path}: {count} words, at most {budget}: split the page or move details to the reference, and keep the sentences whole"


def check_titles(pages: dict[str, str]) -> Iterator[str]:
    for path, text in pages.items():
        if not re.search(r"^# .+\n\n\s*\S", text, re.M):
            yield f"{path}: a page needs a title and text"


def check_paths(pages, folders):
    """Files and folders of the tree that a page names in backticks; words in capitals stand for any name."""
    for path, text in pages.items():
        for name in re.findall(r"`([\w.*-]+(?:/[\w.*-]+)*/?)`", text):
            pattern = re.sub(r"\b[A-Z]+\b|(?<=_)[A-Z]+(?=\.)", "*", name)
            if name.split("/")[0] in folders and "/" in name and not glob.glob(pattern, root_dir=ROOT):
                yield f"{path}: there is no {name}"


def check_scripts(pages: dict[str, str], folders: set[str]) -> Iterator[str]:
    """A script of the tree that begins a line, alone or after a prompt, must run as it is written."""
    for path, text in pages.items():
        for name in re.findall(r"^ *(?:\$ )?([\w.-]+/[\w./-]+\.(?:py|sh))(?= |$)", text, re.M):
            if name.split("/")[0] in folders and not (os.access(os.path.join(ROOT, name), os.X_OK) and read(name).startswith("#!")):
                yield f"{path}: {name} is not an executable script"


def other_files(pages: dict[str, str]) -> dict[str, str]:
    """The files of the tree that are no pages, by path. Bytes that are no UTF-8 are left out."""
    files = {}
    for path in set(rules.git_or_find()) - set(pages) - {SELFTEST}:
        with open(os.path.join(ROOT, path), encoding="utf-8", errors="ignore") as f:
            files[path] = f.read()
    return dict(sorted(files.items()))


def findings():
    sources = ("scheduler/state/cluster_architecture.h",
               "scheduler/state/isolation_policy.h", "scheduler/state/settings.h", "scheduler/state/settings.c", "common/retention.h", "proto/routed.h",
               "proto/volumes.h", "proto/builders.h", "common/function/gpu_names.h")
    yield from check_settings(read(CONFIGURATION), "".join(map(read, sources)))
    pages = {path: read(path) for path in texts.page_paths()}
    yield from check_links(pages)
    yield from check_reachable(pages)
    yield from check_named_pages(other_files(pages), pages)
    yield from check_messages(pages[TROUBLESHOOTING], {path: read(path) for path in texts.source_paths()})
    yield from check_columns(pages)
    yield from check_budgets(pages)
    yield from check_titles(pages)
    folders = {name for name in os.listdir(ROOT) if os.path.isdir(os.path.join(ROOT, name))}
    yield from check_paths({path: pages[path] for path in PAGES_ON_CODE}, folders)
    yield from check_scripts(pages, folders)


if __name__ == "__main__":
    wrong = list(findings())
    print("\n".join(wrong), end="\n" if wrong else "")
    sys.exit(1 if wrong else 0)
