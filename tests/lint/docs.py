"""What the documentation must have, compared with the code: each key of the configuration files, each setting
and each metric. Its links lead somewhere, the files that it names are there, and its lines are not too long.

usage: docs.py
"""

import glob
import os
import re
import sys

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")

COLUMNS_MAX = 160
PAGES_ON_CODE = ("ARCHITECTURE.md", "CONTRIBUTING.md", "docs/internals/overview.md", "docs/internals/decisions.md")

STRINGS = r'(?:"(?:[^"\\]|\\.)*"\s*)+'


def read(path):
    with open(os.path.join(ROOT, path), encoding="utf-8") as f:
        return f.read()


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


def config_keys(code, fields, prefix=""):
    """The dotted keys that a libcyaml schema of common/config/ takes."""
    body = re.search(rf"\b{fields}\[\] = {{(.*?)\n}};", code, re.S).group(1)
    for key, rest in re.findall(r'\b(?:YAMLDOC|CYAML)_\w+\(\s*"(\w+)"(.*?)\),\n', body, re.S):
        inner = re.search(r"\b(\w+_fields)\b", rest)
        entry = re.search(r"&(\w+)_schema\b", rest)
        if inner:
            yield from config_keys(code, inner.group(1), f"{prefix}{key}.")
        elif entry and f" {entry.group(1)}_fields[]" in code:
            yield from config_keys(code, f"{entry.group(1)}_fields", f"{prefix}{key}[].")
        else:
            yield prefix + key


def settings(code):
    table = re.search(r"\bsettings\[\] = {(.*?)\n};", code, re.S).group(1)
    names = dict(re.findall(r'^#define (\w+) ("[^"]*")$', code, re.M))
    for row in re.findall(r"{([^{}]*),\s*\w+}", table):
        yield joined(re.sub(r"\b[A-Z_]+\b", lambda m: names[m.group(0)], row))


def metrics(code):
    """The names and help texts of a file's metrics."""
    helps = dict(re.findall(r'^#define (\w+_HELP) (".*")$', code, re.M))
    for name, text, named in re.findall(rf'"(skep_\w+)",\s*(?:({STRINGS})|(\w+_HELP))', code):
        yield name, joined(text or helps[named])


# ---- What must agree ----


def check_configuration(page, scheduler, agent, contexts, set_by_command):
    part = sections(page)
    path = "docs/reference/configuration.md"
    for heading, code, fields in (("scheduler.yaml", scheduler, "scheduler_fields"), ("agent.yaml", agent, "agent_fields"),
                                  ("contexts.yaml", contexts, "contexts_fields")):
        yield from compare(path, heading, config_keys(code, fields), keys_of(part[heading]))
    yield from compare(path, "settings", settings(set_by_command), keys_of(part["Settings of the cluster"]))


def check_metrics(page, part, codes):
    have = {(re.match(r"`(\w+)`", cells[0]).group(1), cells[-1]) for cells in rows(sections(page)[part])}
    wanted = {pair for code in codes for pair in metrics(code)}
    yield from compare("docs/reference/metrics.md", part, (f"`{n}` | {h}" for n, h in wanted), (f"`{n}` | {h}" for n, h in have))


def anchors(page):
    """What the headings are called in links."""
    text = re.sub(r"^```.*?^```", "", page, flags=re.S | re.M)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in re.findall(r"^#+ (.*)$", text, re.M)}


def check_links(pages):
    """Links between the pages, which are texts by path; what is no page must be there."""
    for path, text in pages.items():
        for link in re.findall(r"\]\(([^)\s]+)\)", text):
            name, _, anchor = link.partition("#")
            to = os.path.normpath(os.path.join(os.path.dirname(path), name)) if name else path
            if "://" in link or (to in pages and (not anchor or anchor in anchors(pages[to]))):
                continue
            if to in pages or not os.path.exists(os.path.join(ROOT, to)):
                yield f"{path}: {link} leads nowhere"


def check_columns(pages):
    """Lines of prose; tables and text in frames are as wide as they must be."""
    for path, text in pages.items():
        framed = False
        for number, line in enumerate(text.split("\n"), 1):
            framed ^= line.lstrip().startswith("```")
            if len(line) > COLUMNS_MAX and not framed and not line.lstrip().startswith("|") and not line.startswith("    "):
                yield f"{path}:{number}: {len(line)} columns, at most {COLUMNS_MAX}"


def check_paths(pages, folders):
    """Files and folders of the tree that a page names in backticks; words in capitals stand for any name."""
    for path, text in pages.items():
        for name in re.findall(r"`([\w.*-]+(?:/[\w.*-]+)*/?)`", text):
            pattern = re.sub(r"\b[A-Z]+\b|(?<=_)[A-Z]+(?=\.)", "*", name)
            if name.split("/")[0] in folders and "/" in name and not glob.glob(pattern, root_dir=ROOT):
                yield f"{path}: there is no {name}"


def findings():
    both = read("common/config/config_values.c")
    yield from check_configuration(read("docs/reference/configuration.md"), read("common/config/config_scheduler.c") + both,
                                   read("common/config/config_agent.c") + both, read("common/config/config_context.c"),
                                   "".join(map(read, ("scheduler/state/isolation_policy.h", "scheduler/state/settings.h",
                                                      "scheduler/state/settings.c", "common/retention.h"))))
    yield from compare("docs/reference/configuration.md", "web.yaml", config_keys(read("common/config/config_web.c") + both, "web_fields"),
                       keys_of(sections(read("docs/reference/configuration.md"))["web.yaml"]))
    page = read("docs/reference/metrics.md")
    yield from check_metrics(page, "Schedulers", [read(f"scheduler/server/{name}.c") for name in ("server_metrics", "function_metrics", "metrics_gather")])
    yield from check_metrics(page, "Agents", [read("agent/agent_metrics.c"), read("agent/gpu/gpu_metrics.c")])
    yield from check_metrics(page, "skep-web", [read("scheduler/web/serve_own.c")])
    paths = glob.glob("*.md", root_dir=ROOT) + glob.glob("docs/**/*.md", root_dir=ROOT, recursive=True)
    pages = {path: read(path) for path in paths}
    yield from check_links(pages)
    yield from check_columns(pages)
    folders = {name for name in os.listdir(ROOT) if os.path.isdir(os.path.join(ROOT, name))}
    yield from check_paths({path: pages[path] for path in PAGES_ON_CODE}, folders)


if __name__ == "__main__":
    wrong = list(findings())
    print("\n".join(wrong), end="\n" if wrong else "")
    sys.exit(1 if wrong else 0)
