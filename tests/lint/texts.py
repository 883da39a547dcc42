"""Finds the text that people read: the pages of the manual, their prose, and the string literals of the product."""

import ast
import glob
import os
import re
import sys
from typing import Callable, Iterator, NamedTuple

import rules

ROOT = os.path.normpath(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", ".."))

PRODUCT = rules.TOP_LEVEL - {".ci", ".github", "deploy", "docs", "simulations", "tests"}
SOURCE_ENDINGS = (".c", ".h", ".js", ".mjs", ".html", ".py")

# Stands where code, or a value that the program fills in, was taken out of a text.
GAP = "\0"

C_STRING = r'"(?:\\.|[^"\\\n])*"'
C_JOINT = r"(?:\s|\\\n|\bPRI\w+)*"
C_TOKEN = re.compile(rf"""/\*.*?\*/|//[^\n]*|'(?:\\.|[^'\\\n])*'|{C_STRING}(?:{C_JOINT}{C_STRING})*""", re.S)
C_CONVERSION = re.compile(r"%%|%[-+#0]*[\d*]*(?:\.[\d*]*)?[hlzjtL]*[a-zA-Z]")

JS_REGEX = r"[(,=:?&|!]\s*/(?![/*])(?:\\.|\[(?:\\.|[^\]\\\n])*\]|[^/\\\n])+/"
JS_TOKEN = re.compile(rf"""/\*.*?\*/|//[^\n]*|{JS_REGEX}|{C_STRING}|'(?:\\.|[^'\\\n])*'|[`{{}}]""", re.S)
JS_TEMPLATE_PART = re.compile(r"((?:\\.|\$(?!\{)|[^`\\$])*)(`|\$\{)", re.S)


class Text(NamedTuple):
    """A text that begins on `line` of its file. It has a newline wherever the file has one, and nowhere else."""

    line: int
    text: str


def read(path: str) -> str:
    with open(os.path.join(ROOT, path), encoding="utf-8") as f:
        return f.read()


def update_page(path: str, generate: Callable[[str], str], argv: list[str]) -> int:
    """The main function of a page's generator: with --write it replaces the page, and otherwise it fails if the page is out of date.

    `generate` gets the present page and returns the right one, or raises ValueError. The result is the exit status.
    """
    script = f"tests/lint/{os.path.basename(argv[0])}"
    if argv[1:] not in ([], ["--write"]):
        print(f"usage: {script} [--write]", file=sys.stderr)
        return 2
    old = read(path)
    try:
        new = generate(old)
    except ValueError as error:
        print(f"{path}: {error}", file=sys.stderr)
        return 1
    if argv[1:]:
        with open(os.path.join(ROOT, path), "w", encoding="utf-8") as f:
            f.write(new)
    elif new != old:
        print(f"{path} is out of date: run python3 {script} --write", file=sys.stderr)
        return 1
    return 0


def page_paths() -> list[str]:
    return sorted(glob.glob("*.md", root_dir=ROOT) + glob.glob("docs/**/*.md", root_dir=ROOT, recursive=True))


def source_paths() -> list[str]:
    paths = (path for top in PRODUCT for path in glob.glob(f"{top}/**", root_dir=ROOT, recursive=True))
    return sorted(path for path in paths if path.endswith(SOURCE_ENDINGS))


def gap(match: re.Match[str]) -> str:
    return GAP + "\n" * match.group().count("\n")


def line_at(text: str, offset: int) -> int:
    return text.count("\n", 0, offset) + 1


def prose(page: str) -> str:
    """The page without code blocks, code spans, link targets and comments."""
    page = re.sub(r"^ *```.*?^ *```", gap, page, flags=re.S | re.M)
    page = re.sub(r"(?<=\n\n)(?: {4}.*\n?)+", gap, page)
    return re.sub(r"(`+)(?:(?!\n\n).)+?\1|(?<=\])\([^)\s]+\)|<!--.*?-->|\bhttps?://\S+", gap, page, flags=re.S)


def unescaped(literal: str) -> str:
    return re.sub(r"\\(.)", lambda m: " " if m.group(1) in "nrt" else m.group(1), literal, flags=re.S)


def c_literals(code: str) -> Iterator[Text]:
    """Adjacent literals are one text, and each printf conversion is a GAP."""
    for token in C_TOKEN.finditer(code):
        if token.group().startswith('"'):
            text = ""
            for joint, literal in re.findall(rf"({C_JOINT})({C_STRING})", token.group(), re.S):
                text += ("d" if "PRI" in joint else "") + "\n" * joint.count("\n") + unescaped(literal[1:-1])
            yield Text(line_at(code, token.start()), C_CONVERSION.sub(lambda m: "%" if m.group() == "%%" else GAP, text))


def js_literals(code: str) -> Iterator[Text]:
    """Each ${...} of a template is a GAP, and the literals inside it are texts of their own."""
    templates: list[int | None] = []  # for each open brace: the line of the template that it interrupts
    so_far: list[str] = []  # the text of each open template
    at = 0
    while token := JS_TOKEN.search(code, at):
        word, at = token.group(), token.end()
        line = None
        if word[0] in "\"'":
            yield Text(line_at(code, token.start()), unescaped(word[1:-1]))
        elif word == "{":
            templates.append(None)
        elif word == "}":
            line = templates.pop()
        elif word == "`":
            line = line_at(code, at)
            so_far.append("")
        if line is not None and (part := JS_TEMPLATE_PART.match(code, at)):
            so_far[-1] += "\n" * (line_at(code, at) - line - so_far[-1].count("\n")) + unescaped(part.group(1))
            at = part.end()
            if part.group(2) == "`":
                yield Text(line, so_far.pop())
            else:
                so_far[-1] += GAP
                templates.append(line)


def python_literals(code: str) -> Iterator[Text]:
    """Without docstrings, which are comments."""
    nodes = list(ast.walk(ast.parse(code)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
            yield Text(node.lineno, node.value.replace("\n", " "))


def literals(path: str, code: str) -> Iterator[Text]:
    """The texts of a source file, by its ending. Other files have none."""
    if path.endswith((".c", ".h")):
        yield from c_literals(code)
    elif path.endswith((".js", ".mjs")):
        yield from js_literals(code)
    elif path.endswith(".py"):
        yield from python_literals(code)
    elif path.endswith(".html"):
        yield Text(1, re.sub(r"<[^>]*>", gap, code))
