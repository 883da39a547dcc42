"""What a program's syntax tree says about the machine that it needs.

A program does not declare that it writes outside /tmp, runs pip, or uses a Dict, so these are
guesses. They ignore comments, docstrings and the paths of URLs, and each names its line.
"""

from __future__ import annotations

import ast
import functools
import os
import re
import sys
import warnings
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

_PACKAGE_NAMES = {"skep", "modal"}
_DICT_CONSTRUCTORS = {"from_name", "from_id", "ephemeral"}
# The functions of web frameworks and HTTP clients whose first argument is the path of a URL.
_TAKE_A_ROUTE = frozenset(
    "get post put patch delete head options trace route api_route websocket websocket_route mount "
    "add_route add_api_route add_websocket_route add_api_websocket_route add_url_rule add_resource "
    "add_get add_post add_put add_patch add_delete redirect RedirectResponse Route WebSocketRoute "
    "Mount add_head add_view add_static view page rt OAuth2PasswordBearer".split()
)
# These have it after another argument, or as `path=`.
_TAKE_A_LATER_ROUTE = {"mount_gradio_app", "add_routes", "urljoin", "set_cookie", "Router"}
_HTTP_METHODS = {"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "*"}
_TAKE_A_PREFIX = {"APIRouter", "include_router"}
_TAKE_A_ROOT_PATH = {"FastAPI", "run"}
_ROUTE_KEYWORD = re.compile(r"url|url_prefix|rule|route|tokenUrl|href|\w+_url(_path)?")
_DOCUMENTATION_KEYWORDS = {"summary", "description", "response_description", "help"}
_MANIFEST_ROUTES = {"metrics", "ready"}  # the keys below `web` that have the path of a URL
_ONLY_COMPARE = {"startswith", "endswith", "removeprefix", "removesuffix"}
_LINK = re.compile(r"""(\b(href|src|action|hx-\w+)=|\bfetch\()["']/[^"']*""")
_ABSOLUTE_PATH = re.compile(r"""(?:^|(?<=["' >]))/[A-Za-z][\w./-]*""", re.ASCII)
_INSTALLER = re.compile(r"\bapt-get\b|\bpip3?\W+install\b")
_PIP_COMMAND = re.compile(r"(^|[;&|(/]|-m |\buv |\bsudo )\s*pip3? +(-\S+ +)*(un)?install\b", re.M)
PYTHON_IN_USR_LOCAL = re.compile(r"/usr/local/(bin/(python|pip)(?![a-z])|lib/python)")
_UNKNOWN = "\0"  # stands for a part of a text that is not a constant


class Mention(NamedTuple):
    at: str  # the file and line
    text: str
    owners: frozenset[str]  # the names that its top-level statement defines


def _name_of(node: ast.AST) -> str:
    """The last name of `a` or `a.b`."""
    if isinstance(node, ast.Attribute):
        return node.attr
    return node.id if isinstance(node, ast.Name) else ""


def _is_sum(node: ast.AST) -> bool:
    return isinstance(node, ast.BinOp) and isinstance(node.op, ast.Add)


def _terms_of(node: ast.BinOp) -> list[ast.expr]:
    """A generated sum can be too long for a recursion."""
    terms = []
    rest: ast.expr = node
    while isinstance(rest, ast.BinOp) and _is_sum(rest):
        terms.append(rest.right)
        rest = rest.left
    return [rest, *reversed(terms)]


def _text_of(node: ast.AST) -> str | None:
    """The value of a literal, an f-string or a concatenation. None if it has no string."""
    if isinstance(node, ast.Constant) and isinstance(node.value, bytes):
        return node.value.decode("latin-1")
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return node.value
    if isinstance(node, ast.JoinedStr):
        parts: list[ast.expr] = node.values
    elif isinstance(node, ast.BinOp) and _is_sum(node):
        parts = _terms_of(node)
    else:
        return None
    texts = [_text_of(part) for part in parts]
    if all(text is None for text in texts):
        return None
    return "".join(_UNKNOWN if text is None else text for text in texts)


def _routes_of(call: ast.Call) -> Iterator[ast.expr]:
    function = _name_of(call.func)
    if function in _TAKE_A_ROUTE or function in _ONLY_COMPARE:
        yield from call.args[:1]
    if function in _TAKE_A_LATER_ROUTE or (call.args and _text_of(call.args[0]) in _HTTP_METHODS):
        yield from call.args[1:]
    for keyword in call.keywords:
        takes_a_route = function in _TAKE_A_ROUTE or function in _TAKE_A_LATER_ROUTE
        is_path = keyword.arg == "path" and takes_a_route
        is_prefix = keyword.arg == "prefix" and function in _TAKE_A_PREFIX
        is_root = keyword.arg == "root_path" and function in _TAKE_A_ROOT_PATH
        if is_path or is_prefix or is_root or _ROUTE_KEYWORD.fullmatch(keyword.arg or ""):
            yield keyword.value


def _manifest_routes_of(node: ast.Dict) -> Iterator[ast.expr]:
    for key, section in zip(node.keys, node.values):
        if key is not None and _text_of(key) == "web" and isinstance(section, ast.Dict):
            for name, value in zip(section.keys, section.values):
                if name is not None and _text_of(name) in _MANIFEST_ROUTES:
                    yield value


def _harmless_children(node: ast.AST) -> Iterable[ast.AST]:
    """The children whose texts are never opened or run."""
    if isinstance(node, ast.Expr):  # a docstring
        return [node.value]
    if isinstance(node, ast.Assign) and _name_of(node.targets[0]) == "__doc__":
        return [node.value]
    if isinstance(node, ast.keyword) and node.arg in _DOCUMENTATION_KEYWORDS:
        return [node.value]
    if isinstance(node, ast.Call):
        return _routes_of(node)
    if isinstance(node, ast.Dict):
        return _manifest_routes_of(node)
    if isinstance(node, ast.Compare):
        return [node.left, *node.comparators]
    if sys.version_info >= (3, 10) and isinstance(node, ast.MatchValue):
        return [node.value]
    if isinstance(node, ast.JoinedStr):  # Its whole text is read instead.
        return node.values
    if isinstance(node, ast.BinOp) and _is_sum(node):  # likewise, unless it joins lists
        terms = [node.left, node.right]
        return [term for term in terms if not isinstance(term, (ast.List, ast.Tuple))]
    return []


def _sources_of(node: ast.AST) -> list[ast.expr]:
    """The children that give a node its texts: members, alternatives, or a template."""
    if isinstance(node, (ast.List, ast.Tuple, ast.Set)):
        return node.elts
    if isinstance(node, ast.IfExp):
        return [node.body, node.orelse]
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Mod):
        return [node.left]
    if isinstance(node, ast.Call) and _name_of(node.func) == "format":
        return [node.func.value] if isinstance(node.func, ast.Attribute) else []
    return []


def _words_of(node: ast.AST) -> list[ast.expr]:
    """What may be the words of a command."""
    if isinstance(node, (ast.List, ast.Tuple)):
        return node.elts
    return node.args if isinstance(node, ast.Call) else []


def _texts(statement: ast.stmt) -> Iterator[tuple[int, str]]:
    """The line and value of each text, and of each two words that may run pip."""
    harmless: set[ast.AST] = set()
    for node in ast.walk(statement):  # Parents come before their children.
        harmless.update(_harmless_children(node))
        if node in harmless:
            harmless.update(_sources_of(node))
        if isinstance(node, ast.expr) and node not in harmless and (text := _text_of(node)):
            yield node.lineno, text
        words = _words_of(node)
        for first, second in zip(words, words[1:]):
            program = _text_of(first) or ""
            if program.endswith(("pip", "pip3")):
                yield first.lineno, f"{program} {_text_of(second)}"


def _defined_names(statement: ast.stmt) -> frozenset[str]:
    if isinstance(statement, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
        return frozenset([statement.name])
    names = (node for node in ast.walk(statement) if isinstance(node, ast.Name))
    return frozenset(node.id for node in names if isinstance(node.ctx, ast.Store))


@functools.lru_cache(maxsize=256)
def _parse(source: bytes) -> ast.Module:
    """A file that this Python cannot parse may still run in an instance. It counts as one text."""
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return ast.parse(source)
    except (SyntaxError, ValueError, RecursionError):
        return ast.parse(f"text = {source!r}")


def _trees(files: Iterable[str], containing: bytes = b"") -> Iterator[tuple[str, ast.Module]]:
    """Parsing is slow, so files without the bytes `containing` are left out."""
    for path in files:
        source = Path(path).read_bytes()
        if containing in source:
            yield os.path.basename(path), _parse(source)


def _mentions(files: Iterable[str], containing: bytes = b"") -> Iterator[Mention]:
    for name, tree in _trees(files, containing):
        for statement in tree.body:
            owners = _defined_names(statement)
            for line, text in sorted(_texts(statement)):
                yield Mention(f"{name}:{line}", text, owners)


def change_of_root(files: Iterable[str], writable: Collection[str]) -> Mention | None:
    """The first installer, or absolute path outside the `writable` directories."""
    prefixes = tuple(path + "/" for path in writable)
    for mention in _mentions(files):
        for path in _ABSOLUTE_PATH.findall(_LINK.sub("", mention.text)):
            if not f"{path}/".startswith(prefixes):
                return mention._replace(text=path)
        if installer := _INSTALLER.search(mention.text):
            return mention._replace(text=installer[0])
    return None


def pip_command(files: Iterable[str], names: Collection[str]) -> Mention | None:
    """The first command that runs pip, in the functions, classes and variables of these names."""
    for mention in _mentions(files, b"pip"):
        if not mention.owners.isdisjoint(names) and _PIP_COMMAND.search(mention.text):
            return mention
    return None


def python_in_usr_local(files: Iterable[str]) -> Mention | None:
    """The first path at which Docker's `python` images have the interpreter or its packages."""
    for mention in _mentions(files, b"/usr/local/"):
        if path := PYTHON_IN_USR_LOCAL.search(mention.text):
            return mention._replace(text=path[0])
    return None


def _with_annotations(tree: ast.Module) -> Iterator[ast.AST]:
    """All nodes, also those of annotations in quotes."""
    for node in ast.walk(tree):
        yield node
        annotation = getattr(node, "annotation", None)
        if isinstance(annotation, ast.Constant) and isinstance(annotation.value, str):
            yield from ast.walk(_parse(annotation.value.encode()))


def _names_dict(tree: ast.Module) -> bool:
    packages = set(_PACKAGE_NAMES)  # and the program's own names for them
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            packages.update(each.asname or "" for each in node.names if each.name in _PACKAGE_NAMES)
    packages.discard("")
    for node in _with_annotations(tree):
        if isinstance(node, ast.ImportFrom):
            is_of_package = (node.module or "").partition(".")[0] in _PACKAGE_NAMES
            if is_of_package and any(each.name == "Dict" for each in node.names):
                return True
        elif isinstance(node, ast.Attribute):
            if node.attr == "Dict" and _name_of(node.value) in packages:
                return True
            if node.attr in _DICT_CONSTRUCTORS and _name_of(node.value) == "Dict":
                return True
    return False


def names_dict(files: Iterable[str]) -> bool:
    """Whether code names the class Dict, under any alias."""
    return any(_names_dict(tree) for _, tree in _trees(files, b"Dict"))
