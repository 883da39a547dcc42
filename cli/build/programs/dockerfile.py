"""Plans the build of a Dockerfile, for cli/build/dockerfile.c. It runs nothing.

usage: dockerfile.py WHEEL < REQUEST

The request and the answer are JSON. The answer has `error`; or what the request lacks: the images that it `needs`, and the paths that a step `reads`; or
`stages`, `config` and `notes`. The request's `files` are those at and below its own `reads`, in which only * is a wildcard.
Its `credentials` are the paths that are left out because no rule names them.
Its `architecture` lists the names of the nodes' architecture, first that of OCI.
A stage refers to earlier stages by their index, and the last stage is the result. Configurations have the form of OCI.
"""

from __future__ import annotations

import contextlib
import copy
import csv
import fnmatch
import importlib
import itertools
import json
import os
import pathlib
import posixpath
import re
import signal
import stat
import sys
from collections.abc import Iterator
from typing import Any

Json = dict[str, Any]
Line = Any  # the parser's DockerfileInstruction

FILE_BYTES_MAX = 1 << 20
STAGES_MAX = 100
STEPS_MAX = 1000
VALUE_BYTES_MAX = 64 << 10
VARIABLE_BYTES_MAX = (128 << 10) - 1  # Linux starts no program with a longer NAME=VALUE.
LINKS_MAX = 40
ID_MAX = 65535
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
SCRIPT = "/run/heredoc"
PROXIES = {spell(f"{kind}_proxy") for kind in ("http", "https", "ftp", "no", "all") for spell in (str.lower, str.upper)}
FLAGS = {"FROM": {"platform"}, "RUN": {"mount", "network"}, "COPY": {"from", "chown", "chmod", "link", "exclude"},
         "ADD": {"chown", "chmod", "link", "exclude"}, "HEALTHCHECK": {"interval", "timeout", "start-period", "start-interval", "retries"}}
MOUNT_KEYS = {"bind": {"source", "from", "rw", "ro"}, "cache": {"id", "sharing", "rw", "uid", "gid", "mode"}, "tmpfs": {"rw"},
              "secret": {"id", "source", "env", "required", "ro", "uid", "gid", "mode"}}
MOUNT_ALIASES = {"src": "source", "dst": "target", "destination": "target", "readwrite": "rw", "readonly": "ro"}
# A deploy writes or reads these. If they were copied, a change of the scaling would repeat steps.
OWN_FILES = re.compile(r"skep\.yaml|(image|debian)(\.[^/]*)?\.lock")
# Beside a Dockerfile in a subdirectory, these suggest that the subdirectory is its context.
PROJECT_FILES = (".dockerignore", "Cargo.toml", "Gemfile", "composer.json", "go.mod", "package.json", "pom.xml", "pyproject.toml", "requirements.txt")
IMPORT = "build the image with another tool, and use `skep image import`"


class Refusal(Exception):
    """Unlike a ValueError, it already names its place."""


def library() -> Any:
    return importlib.import_module("e2b_dockerfile_utils")


@contextlib.contextmanager
def at(where: str) -> Iterator[None]:
    try:
        yield
    except (ValueError, OSError, RecursionError, csv.Error) as error:
        raise Refusal(f"{where}: {error.strerror if isinstance(error, OSError) else error}") from None


def unsupported(what: str, advice: str = IMPORT) -> ValueError:
    return ValueError(f"{what} is not supported; {advice}")


def read_text(path: str) -> str:
    """Bytes that are not UTF-8 become surrogates, since they do no harm in a comment."""
    if not stat.S_ISREG(os.stat(path).st_mode):
        raise ValueError("is not a file")
    with open(path, "rb") as file:
        data = file.read(FILE_BYTES_MAX + 1)
    if len(data) > FILE_BYTES_MAX:
        raise ValueError(f"has more than {FILE_BYTES_MAX} bytes")
    text = data.decode(json.detect_encoding(data), "surrogateescape")
    return re.sub(r"\r+\n" if "\n" in text else r"\r", "\n", text.removesuffix("\x1a"))


def absolute(base: str, path: str) -> str:
    return posixpath.normpath("/" + posixpath.join(base, path).lstrip("/"))


def number(key: str, text: str, base: int, most: int) -> int:
    if not re.fullmatch(f"[0-{base - 1}]{{1,9}}", text) or int(text, base) > most:
        raise ValueError(f"{key}={text}: expected " + ("an octal mode, such as 755" if base == 8 else f"a number up to {most}"))
    return int(text, base)


def truth(key: str, text: str) -> bool:
    if text.lower() not in ("", "true", "1", "false", "0"):
        raise ValueError(f"{key}={text}: expected true or false")
    return text.lower() not in ("false", "0")


def flags(line: Line, name: str) -> list[str]:
    return [value for key, _, value in (flag[2:].partition("=") for flag in line.flags) if key == name]


def mount_options(flag: str) -> dict[str, str]:
    fields = (field.partition("=") for field in next(csv.reader([flag])))
    return {"type": "bind"} | {MOUNT_ALIASES.get(key.lower(), key.lower()): value for key, _, value in fields}


def check(line: Line) -> None:
    """Refuses what is wrong whatever the base image is."""
    if re.search("[\0\ud800-\udfff]", "".join([line.original, *line.args, *(each.content for each in line.heredocs)])):
        raise ValueError("the instruction is not UTF-8 text; save the file as UTF-8")
    if line.name == "ONBUILD":
        raise unsupported("ONBUILD", "move the instruction into the stage that needs it")
    for key, has_value, _ in (flag[2:].partition("=") for flag in line.flags):
        if key not in FLAGS.get(line.name, ()):
            raise unsupported(f"{line.name} --{key}")
        if not has_value and key != "link":
            raise ValueError(f"--{key} needs a value: --{key}=VALUE")
        if key not in ("mount", "exclude") and len(flags(line, key)) > 1:
            raise ValueError(f"--{key} is given twice")
    if line.name in ("COPY", "ADD") and len(line.args) < 2:
        raise ValueError(f"{line.name} needs a source and a destination")
    if not line.args and line.name not in ("CMD", "ENTRYPOINT"):
        raise ValueError(f"{line.name} needs an argument")
    if not line.json and line.name in ("CMD", "ENTRYPOINT", "RUN", "VOLUME", "COPY") and re.match("\\[[\"'\u201c\u2018]", "".join(line.args)):
        raise ValueError(f'the list is not JSON; write {line.name} ["first", "second"], with plain double quotes and nothing after it')


class Context:
    """The files that COPY can read. Links are resolved in the list, so nothing outside it can be named."""

    def __init__(self, request: Json) -> None:
        self.folder, self.entries, self.ignore_file = request["folder"], request["files"], request["ignore"]
        self.request, self.rules = request, read_rules(self.folder, self.ignore_file)
        self.unlisted: list[str] = []  # the paths that steps read, and that the request does not cover
        self.missing = ("", "")  # where the last resolve stopped, and the whole path from there
        chosen = request.get("context", "")
        self.base = "" if chosen in ("", ".") else chosen + "/"  # All paths below are relative to it.
        self.place = f"the context {chosen}" if self.base else "the function's directory"
        is_listed = request.get("reads") != []
        if self.base and is_listed and not any(entry["path"] == chosen and stat.S_ISDIR(entry["mode"]) for entry in self.entries):
            raise Refusal(f"build.context: {chosen} is not a directory, or .skepignore excludes it")
        self.beside = "" if chosen or "text" in request else posixpath.dirname(request["name"])  # It may be the context that the author means.
        self.index = {entry["path"][len(self.base):]: i for i, entry in enumerate(self.entries) if entry["path"].startswith(self.base)}
        self.children: dict[str, list[str]] = {}
        self.paths = {"", *select(list(self.index), self.rules)}
        for path in sorted(self.paths - {""}):
            self.children.setdefault(posixpath.dirname(path), []).extend([] if OWN_FILES.fullmatch(path) else [path])

    def require(self, *parts: str) -> str:
        """Clients match patterns in different ways, so the other wildcards become *. Returns the path up to the first ".." in it."""
        path = absolute("", "/".join(itertools.takewhile(lambda part: part != "..", parts)))[1:]
        pattern = re.sub(r"\[[^/]*\]|[?[]", "*", self.base + path).removesuffix("/")
        if not any(covers(known, pattern) for known in [*self.request.get("reads", [""]), *self.unlisted]):
            self.unlisted.append(pattern)
        return path

    def resolve(self, path: str, *below: str) -> str | None:
        """`below` are the further parts of a pattern, if a step reads only those."""
        done, parts, links = "", path.split("/"), 0
        while parts:
            done = absolute(done, parts.pop(0))[1:]
            if done not in self.paths or links > LINKS_MAX:
                self.missing = done, self.require(done, *parts, *below)
                return None
            if done and (link := self.entries[self.index[done]].get("link")):
                done, parts, links = "" if link[0] == "/" else posixpath.dirname(done), link.split("/") + parts, links + 1
        self.require(done, *below)
        return done

    def why_missing(self) -> str:
        """The rules come first, since a builder does not have the files that they exclude."""
        first, whole = self.missing
        name, local = posixpath.basename(first), os.path.join(self.folder, self.base, first)
        if self.rules and library().PatternMatcher(self.rules).matches(whole):
            line = max(i for i, rule in enumerate(self.rules) if library().PatternMatcher([rule]).matches(whole))
            return f"{self.ignore_file}:{line + 1} excludes it, with the rule {self.rules[line].strip()}"
        rules_file = self.ignore_file or self.base + (".skepignore" if "text" in self.request else ".dockerignore")
        if self.base + first in self.request.get("credentials", ()):
            return f"may hold credentials, and is left out; mount a secret instead, or add the line !{first} to {rules_file}"
        if name in self.request["defaults"].replace("/", "").split():
            return f"Skep excludes {name} by default; add the line !{first} to {rules_file}"
        has_rules = any(os.path.exists(os.path.join(self.folder, parent, ".skepignore")) for parent in pathlib.PurePath(self.base + first).parents)
        if first in self.paths or not os.path.lexists(local):
            return f"is not in {self.place}" + (", or .skepignore excludes it" if has_rules and self.request["is_upload"] else "")
        if stat.S_ISSOCK(os.lstat(local).st_mode):
            return "is a socket, which cannot be copied"
        return ".skepignore excludes it" if has_rules or name != "node_modules" else "packages.npm replaces node_modules"

    def find(self, source: str) -> list[tuple[str, str]]:
        """The name and the real path of each match. A wildcard may match nothing."""
        path = absolute("", source)[1:]
        if (real := self.resolve(path)) is not None:
            return [(posixpath.basename(path), real)]
        if self.unlisted:
            return []  # The plan is made again with more files.
        if not re.search(r"[*?[]", path):
            if self.is_beside_dockerfile(path):
                raise ValueError(f"{source}: is not in {self.place}, but beside the Dockerfile; {self.context_advice()}")
            if self.beside:
                self.require(self.beside, path)  # A builder may not have that file yet.
            if self.unlisted:
                return []
            outside = posixpath.normpath(source).split("/")[0] == ".."
            raise ValueError(f"{source}: " + (f"is outside {self.place}" if outside else self.why_missing()))
        found, parts = [("", "")], path.replace("[^", "[!").split("/")
        while parts:
            part = parts.pop(0)
            found = [(name, child if (real := self.resolve(child, *parts)) is None else real) for _, parent in found for child in self.children.get(parent, ())
                     if fnmatch.fnmatchcase(name := posixpath.basename(child), part)]
        return found

    def is_beside_dockerfile(self, name: str) -> bool:
        return bool(self.beside) and os.path.lexists(os.path.join(self.folder, self.beside, name))

    def context_advice(self) -> str:
        return f"to copy from there, set build: {{context: ./{self.beside}}}"

    def is_directory(self, path: str) -> bool:
        return not path or stat.S_ISDIR(self.entries[self.index[path]]["mode"])

    def below(self, path: str) -> Iterator[str]:
        for child in self.children.get(path, ()):
            yield child
            yield from self.below(child)

    def files(self, name: str, path: str, excludes: list[str]) -> list[Json]:
        """A directory stands for its contents. To keep the answer small, their names are given as the bytes to skip of their paths."""
        if not self.is_directory(path):
            return [{"file": self.index[path], "name": name}] if select([name], excludes) else []
        top = path + "/" if path else ""
        skip = len((self.base + top).encode())
        return [{"file": self.index[top + each], "skip": skip} for each in select([child[len(top):] for child in self.below(path)], excludes)]

    def is_archive(self, path: str) -> bool:
        """A builder may have only the name of a large file."""
        import tarfile
        if not path or not stat.S_ISREG(self.entries[self.index[path]]["mode"]):
            return False
        with contextlib.suppress(EOFError, tarfile.TarError), tarfile.open(os.path.join(self.folder, self.base, path)) as archive:
            return archive.next() is not None
        return re.search(r"\.(tar(\.(gz|bz2|xz|zst))?|t[gbx]z2?)$", path) is not None


def covers(known: str, pattern: str) -> bool:
    """Whether all that the pattern matches is at or below the matches of the known pattern."""
    above, parts = known.split("/"), pattern.split("/")
    return not known or (len(above) <= len(parts) and all(map(fnmatch.fnmatchcase, parts, above)))


def read_rules(folder: str, name: str) -> list[str]:
    with at(name):
        rules = read_text(os.path.join(folder, name)).split("\n") if name else []
    for i, rule in enumerate(rules):
        with at(f"{name}:{i + 1}"):
            library().PatternMatcher([rule])
    return rules


def select(paths: list[str], excludes: list[str]) -> list[str]:
    """An excluded directory stays if something below it is included again."""
    matcher, kept = library().PatternMatcher(excludes), set()
    for path in paths:
        if not excludes or not matcher.matches(path):
            while path and path not in kept:
                kept.add(path)
                path = posixpath.dirname(path)
    return [path for path in paths if path in kept]


class Stage:
    """Applies the instructions of one stage. Each instruction has the method with its name."""

    def __init__(self, plan: Plan, config: Json, args: dict[str, str]) -> None:
        self.plan, self.config, self.args = plan, copy.deepcopy(config), dict(args)
        self.env: dict[str, str] = dict(each.partition("=")[::2] for each in config.get("Env", ()))
        self.env.setdefault("PATH", PATH)
        self.declared: set[str] = set()  # An ARG without a value lets later commands have that variable of --build-env.
        self.steps: list[Json] = []
        self.volumes: list[Json] = []  # These come last, since a command may create the directory.
        self.has_cmd = False
        self.index = 0

    def word(self, text: str, **options: bool) -> str:
        return self.plan.expand(text, self.args | self.env, **options)

    def flag(self, line: Line, name: str) -> str:
        return self.word("".join(flags(line, name)))

    def path(self, text: str) -> str:
        return absolute(self.config.get("WorkingDir", ""), text)

    def command(self, line: Line) -> list[str]:
        return list(line.args) if line.json or not line.args else [*(self.config.get("Shell") or ["/bin/sh", "-c"]), *line.args]

    def step(self, line: Line, kind: str, **fields: Any) -> Json:
        return {"kind": kind, "where": self.plan.where(line.start_line), "text": " ".join(line.original.split()), **fields}

    def pairs(self, line: Line) -> dict[str, str]:
        pairs = {self.word(key): self.word(value) for key, value in zip(line.args[::3], line.args[1::3])}
        if "" in pairs:
            raise ValueError(f"{line.name} needs a name before =")
        return pairs

    def do_arg(self, line: Line) -> None:
        self.plan.declare(line, self.args, self.env)
        self.declared |= {word.partition("=")[0] for word in line.args}

    def do_env(self, line: Line) -> None:
        pairs = self.pairs(line)
        for name, value in pairs.items():
            if len(f"{name}={value}".encode()) > VARIABLE_BYTES_MAX:
                raise ValueError(f"{name[:64]} has more than {VARIABLE_BYTES_MAX} bytes; move the text into a file")
        self.env |= pairs

    def do_label(self, line: Line) -> None:
        self.pairs(line)

    def do_maintainer(self, line: Line) -> None:
        """Like a label, it has no effect on a function."""

    def do_healthcheck(self, line: Line) -> None:
        if (line.args[0].upper(), len(line.args) > 1) not in (("NONE", False), ("CMD", True)):
            raise ValueError("expected HEALTHCHECK CMD COMMAND, or HEALTHCHECK NONE")
        self.config["Healthcheck"] = self.plan.where(line.start_line) if line.args[1:] else ""

    def do_user(self, line: Line) -> None:
        self.config["User"] = self.word(line.args[0])
        if re.search(r"\s", self.config["User"]):
            raise ValueError("expected USER NAME, or USER NAME:GROUP")

    def do_workdir(self, line: Line) -> None:
        self.config["WorkingDir"] = target = self.path(self.word(line.args[0]))
        self.steps += [self.step(line, "directory", target=target, user=self.config.get("User", ""))] * (target != "/")

    def do_volume(self, line: Line) -> None:
        for path in filter(None, map(self.word, line.args)):
            self.config.setdefault("Volumes", {})[path] = {}
            self.volumes.append(self.step(line, "directory", target=absolute("", path)))

    def do_expose(self, line: Line) -> None:
        for word in " ".join(map(self.word, line.args)).split():
            found = re.fullmatch(r"(?:.*:)?([0-9]{1,5})(?:-([0-9]{1,5}))?(/tcp|/udp|/sctp)?", word.lower())
            if not found or not int(found[1]) <= int(found[2] or found[1]) <= ID_MAX:
                raise ValueError(f"{word}: expected a port, such as 8080 or 53/udp")
            for port in range(int(found[1]), int(found[2] or found[1]) + 1):
                self.config.setdefault("ExposedPorts", {})[f"{port}{found[3] or '/tcp'}"] = {}

    def do_stopsignal(self, line: Line) -> None:
        self.config["StopSignal"] = word = self.word(line.args[0])
        name = re.sub(r"(?<=RTMIN)\+\d+$|(?<=RTMAX)-\d+$", "", word.upper().removeprefix("SIG"))
        if f"SIG{name}" not in signal.Signals.__members__ and name not in map(str, range(1, signal.NSIG)):
            raise ValueError(f"{word}: expected a signal, such as SIGQUIT")

    def do_shell(self, line: Line) -> None:
        if not line.json:
            raise ValueError('SHELL needs a list, such as ["/bin/bash", "-c"]')
        self.config["Shell"] = line.args

    def do_cmd(self, line: Line) -> None:
        self.config["Cmd"], self.has_cmd = self.command(line), True

    def do_entrypoint(self, line: Line) -> None:
        self.config["Entrypoint"] = self.command(line) if line.args != [""] else []
        if not self.has_cmd:
            self.config["Cmd"] = []

    def do_run(self, line: Line) -> None:
        arg, network = self.command(line), self.flag(line, "network")
        if network not in ("", "default", "none"):
            raise unsupported(f"RUN --network={network}", "remove the option, since a step has its own network")
        mounts = [self.mount(line, flag) for flag in flags(line, "mount")]
        names = sorted(self.declared - self.args.keys() - self.env.keys())
        if len(line.heredocs) != 1 or not library().parse_heredoc(line.args[0]):
            arg[-1] += "".join(f"\n{each.content}{each.name}" for each in line.heredocs)
        elif (script := heredoc_text(line.heredocs[0])).startswith("#!"):
            arg[-1] = SCRIPT
            names.append(script)
            mounts.append({"kind": "bind", "target": SCRIPT, "single": True, "files": [{"name": "heredoc", "content": script, "mode": 0o755}]})
        else:
            arg[-1] = script
        env = {name: value for name, value in self.plan.given.items() if name in PROXIES} | self.args | self.env
        self.steps.append(self.step(line, "run", arg=arg, env=[f"{name}={value}" for name, value in env.items()], mounts=mounts,
                                    user=self.config.get("User", ""), workdir=self.path(""), names=names, offline=network == "none"))

    def mount(self, line: Line, flag: str) -> Json:
        raw = mount_options(flag)
        given = {key: self.word(value) for key, value in raw.items()}
        kind, target = given.pop("type").lower(), given.pop("target", "")
        if kind not in MOUNT_KEYS:
            raise unsupported(f"RUN --mount=type={kind}", "the types are " + ", ".join(MOUNT_KEYS))
        for key in sorted(given.keys() - MOUNT_KEYS[kind]):
            raise unsupported(f"the option {key} of a {kind} mount", "the options are target, " + ", ".join(sorted(MOUNT_KEYS[kind])))
        mount: Json = {key: number(key, given[key], base, most) for key, base, most in (("uid", 10, ID_MAX), ("gid", 10, ID_MAX), ("mode", 8, 0o7777))
                       if key in given}
        if kind in ("cache", "tmpfs") and given.get("rw", "").lower() in ("false", "0"):
            self.plan.notes.append(f"{self.plan.where(line.start_line)}: rw={given['rw']} has no effect, since a {kind} mount is always writable")
        if kind == "secret":
            name = given.get("id") or given.get("source") or posixpath.basename(target)
            mount |= {"id": re.sub(r"[^a-z0-9._-]", "-", name.lower()).lstrip("._-"), "env": given.get("env", ""),
                      "required": truth("required", given.get("required", "false")), "mode": mount.get("mode", 0o400)}
            if not mount["id"]:
                raise ValueError("a secret mount needs id=NAME")
            target = target or ("" if mount["env"] else f"/run/secrets/{posixpath.basename(name)}")
        elif not target:
            raise ValueError(f"a {kind} mount needs target=PATH")
        elif kind == "cache":
            mount["id"] = given.get("id", "")
            if given.get("sharing", "shared").lower() not in ("shared", "private", "locked"):
                raise ValueError(f"sharing={given['sharing']}: expected shared, private or locked")
        elif kind == "bind":
            mount["writable"] = truth("rw", given.get("rw", "false")) or not truth("ro", given.get("ro", "true"))
            source = given.get("source", ".")
            mount |= self.from_stage(raw["from"], [source]) if raw.get("from") else self.from_context([source], [])
        if target and re.match(r"/((dev|proc|sys)(/|$)|$)", self.path(target)):
            raise ValueError(f"a mount cannot have the target {self.path(target)}")
        return mount | {"kind": kind, "target": target and self.path(target)}

    def from_stage(self, name: str, sources: list[str]) -> Json:
        return {"stage": self.plan.stage(self.plan.source(name)).index, "paths": [absolute("", source) for source in sources]}

    def from_context(self, sources: list[str], excludes: list[str]) -> Json:
        context = self.plan.context()
        found = [match for source in sources for match in context.find(source)]
        if any(path == "" for _, path in found) and any(map(context.is_beside_dockerfile, PROJECT_FILES)):
            note = f"{self.plan.request['name']} copies the whole function's directory, and not {context.beside}; {context.context_advice()}"
            self.plan.notes += [] if note in self.plan.notes else [note]
        files = [file for name, path in found for file in context.files(name, path, excludes)]
        return {"files": files, "single": len(files) == len(found) == 1 and not context.is_directory(found[0][1])}

    def do_copy(self, line: Line) -> None:
        words = library().parse_words(re.sub(r"(<<-?) ", r"\1", " ".join(line.args)), self.plan.escape) if line.heredocs else line.args
        if line.heredocs and library().parse_heredoc(words[-1]):
            raise ValueError("a heredoc cannot be the destination")
        *sources, to = (self.word(word) for word in words if not (line.heredocs and library().parse_heredoc(word)))
        excludes = [self.word(pattern) for pattern in flags(line, "exclude")]
        library().PatternMatcher(excludes)
        truth("--link", self.flag(line, "link"))
        for source in sources:
            if re.match(r"\w+://|git@", source):
                raise unsupported(f"{line.name} of a URL", "download the file with RUN")
            if line.name == "ADD" and any(self.plan.context().is_archive(path) for _, path in self.plan.context().find(source)):
                raise unsupported(f"ADD of the archive {source}", "use COPY, and unpack the file with RUN")
        parts = [{"single": True, "files": [{"name": absolute("", each.name).rpartition("/")[2], "mode": 0o644, "content": self.file_text(each)}]}
                 for each in line.heredocs]
        if sources:
            origin = "".join(flags(line, "from"))
            parts.insert(0, self.from_stage(origin, sources) | {"excludes": excludes} if origin else self.from_context(sources, excludes))
        is_directory = posixpath.basename(to) in ("", ".", "..") or len(sources) + len(line.heredocs) > 1
        mode = {"mode": number("--chmod", text, 8, 0o7777)} if (text := self.flag(line, "chmod")) else {}
        target = posixpath.join(self.path(to), "") if is_directory else self.path(to)
        if sources and "files" in parts[0] and not any(map(self.plan.context().find, sources)):
            del parts[0]
        self.steps += [self.step(line, "copy", target=target, user=self.flag(line, "chown"), **mode, **part) for part in parts]

    do_add = do_copy

    def file_text(self, heredoc: Any) -> str:
        return self.word(heredoc_text(heredoc), skip_process_quotes=True) if heredoc.expand else heredoc_text(heredoc)


def heredoc_text(heredoc: Any) -> str:
    return str(library().chomp_heredoc_content(heredoc.content) if heredoc.chomp else heredoc.content)


class Plan:
    """A source is the number of a stage in the file, or the name of an image. The empty name is the image that a fragment continues."""

    def __init__(self, request: Json) -> None:
        self.request, self.is_fragment = request, "text" in request
        self.given: dict[str, str] = request["args"]
        self.architecture: list[str] = request["architecture"]
        platform = {"PLATFORM": f"linux/{self.architecture[0]}", "OS": "linux", "OSVERSION": "", "ARCH": self.architecture[0], "VARIANT": ""}
        self.globals = {side + key: value for side in ("BUILD", "TARGET") for key, value in platform.items()}
        self.globals |= {"TARGETSTAGE": request["target"] or "default"}
        self.declared = PROXIES | set(self.globals)
        self.blocks: list[list[Line]] = [[]] if self.is_fragment else []
        self.names: dict[str, int] = {}
        self.needed: dict[int | str, str] = {}  # with the place that first names the source
        self.done: dict[int | str, Stage] = {}
        self.stages: list[Json] = []
        self.notes: list[str] = []
        self._context: Context | None = None
        self.lacks_images = False
        with at(request["name"]):
            self.text: str = request["text"] if self.is_fragment else read_text(os.path.join(request["folder"], request["name"]))
            self.parse()

    def where(self, line: int) -> str:
        return f"{self.request['name']}:{line}" if not self.is_fragment or "\n" in self.text.strip() else str(self.request["name"])

    def context(self) -> Context:
        self._context = self._context or Context(self.request)
        return self._context

    def expand(self, text: str, variables: dict[str, str], **options: bool) -> str:
        value: str = library().ShellLex(self.escape, env=variables, skip_unset_env=self.lacks_images, **options).process_word(text)
        if len(value) > len(text) + VALUE_BYTES_MAX:
            raise ValueError(f"variables add more than {VALUE_BYTES_MAX} characters to a value")
        return value

    def declare(self, line: Line, args: dict[str, str], env: dict[str, str]) -> None:
        for name, has_default, default in (word.partition("=") for word in line.args):
            if not name:
                raise ValueError("ARG needs a name before =, without a space")
            value = self.given[name] if name in self.given else self.expand(default, args | env) if has_default else self.globals.get(name)
            if value is not None:
                args[name] = value
                if env.get(name, value) != value:
                    self.notes.append(f"{self.where(line.start_line)}: ARG {name} has no effect, since the base image or an earlier ENV sets that variable; "
                                      "rename the argument")

    def parse(self) -> None:
        if syntax := re.match(r"(?i)(?:#\s*(?:escape|check)\s*=.*\n)*#[ \t]*syntax[ \t]*=[ \t]*(?!\S*docker/dockerfile)(\S+)", self.text):
            with at(self.where(syntax[0].count("\n") + 1)):
                raise unsupported(f"the syntax {syntax[1]}")
        try:
            tree = library().parse_dockerfile_ast(self.text)
        except library().DockerfileSyntaxError as error:
            advice = "; its last line must have only the name, without spaces" * str(error).endswith("unterminated heredoc")
            raise Refusal(f"{self.where(error.line)}: {str(error).partition(': ')[2]}{advice}") from None
        self.escape: str = tree.escape_token
        for line in tree.instructions:
            with at(self.where(line.start_line)):
                self.declared |= {word.partition("=")[0] for word in line.args if line.name == "ARG"}
                if line.name == "FROM":
                    self.begin(line)
                elif self.blocks:
                    self.blocks[-1].append(line)
                elif line.name == "ARG":
                    check(line)
                    self.declare(line, self.globals, {})
                else:
                    raise ValueError(f"{line.name} comes before the first FROM")
        if not self.blocks:
            raise ValueError("has no FROM")

    def begin(self, line: Line) -> None:
        if self.is_fragment:
            raise unsupported("FROM in a step", "set image: ./Dockerfile")
        if not re.fullmatch(r"\S+( as [a-z][\w.-]*)?", " ".join(line.args).lower()):
            raise ValueError("expected FROM IMAGE, or FROM IMAGE AS NAME")
        if len(self.blocks) == STAGES_MAX:
            raise ValueError(f"there are more than {STAGES_MAX} stages")
        self.names |= {name.lower(): len(self.blocks) for name in line.args[2:]}
        self.blocks.append([line])

    def source(self, word: str) -> int | str:
        """Of the option `from`."""
        name = self.expand(word, self.globals)
        if not name or (name.isdecimal() and int(name) >= len(self.blocks)):
            raise ValueError(f"from={word}: there is no such stage" + "; declare its variables with ARG before the first FROM" * ("$" in word))
        return int(name) if name.isdecimal() else self.names[name.lower()] if name.lower() in self.names else name

    def base(self, block: int) -> int | str:
        line = self.blocks[block][0]
        platform = self.expand("".join(flags(line, "platform")), self.globals)
        if not re.fullmatch(rf"|linux|(linux/)?({'|'.join(self.architecture)})(/v\d(\.\d)?)?", platform.lower()):
            raise unsupported(f"the platform {platform}", f"nodes run linux/{self.architecture[0]}")
        name = self.expand(line.args[0], self.globals)
        if not name or name[-1] in ":/@" or name[0] in ":/":
            raise ValueError(f"{line.args[0]} gives the image \"{name}\"; declare its variables with ARG before the first FROM, and set them in build.args")
        return max((i for i in range(block) if "".join(self.blocks[i][0].args[2:]).lower() == name.lower()), default=name)

    def need(self, source: int | str, where: str, users: tuple[int, ...] = ()) -> None:
        if source in users:
            raise ValueError("a stage depends on itself")
        if isinstance(source, int) and source not in self.needed:
            for line in self.blocks[source]:
                with at(place := self.where(line.start_line)):
                    check(line)
                    names = flags(line, "from") + [mount_options(flag).get("from", "") for flag in flags(line, "mount")]
                    for each in [self.base(source)] if line.name == "FROM" else [self.source(name) for name in names if name]:
                        self.need(each, place, (*users, source))
        self.needed.setdefault(source, where)

    def stage(self, source: int | str) -> Stage:
        row: Json
        if source not in self.done:
            if isinstance(source, int):
                stage, row = self.apply(source)
            else:
                stage = Stage(self, self.request["images"].get(source, {}), {})
                row = {"where": self.needed.get(source, self.where(1))} | ({} if source == "scratch" else {"image": source})
            stage.index, self.done[source] = len(self.stages), stage
            self.stages.append(row)
        return self.done[source]

    def apply(self, block: int) -> tuple[Stage, Json]:
        lines = self.blocks[block]
        where = self.where(lines[0].start_line if lines else 1)
        parent = self.stage("" if self.is_fragment else self.base(block))
        if parent.config.get("OnBuild") and not self.is_fragment:
            raise Refusal(f"{where}: {unsupported('a base image with ONBUILD')}")
        stage = Stage(self, parent.config, parent.args)
        stage.volumes += parent.volumes
        stage.declared |= parent.declared
        for line in lines[not self.is_fragment:]:
            with at(self.where(line.start_line)):
                getattr(stage, f"do_{line.name.lower()}")(line)
                if len(stage.steps) + len(stage.volumes) > STEPS_MAX:
                    raise ValueError(f"the stage has more than {STEPS_MAX} steps")
        stage.config["Env"] = [f"{name}={value}" for name, value in stage.env.items()]
        return stage, {"where": where, "parent": parent.index, "steps": stage.steps}

    def guess_reads(self, block: int) -> Json:
        """The paths that are known without the variables of the base images. Asking for them now saves a run."""
        self.lacks_images = True
        with contextlib.suppress(Refusal):
            self.stage(block)
        reads = [path for path in self._context.unlisted if "$" not in path] if self._context else []
        return {"reads": reads} if reads else {}

    def answer(self) -> Json:
        name, target = self.request["name"], self.request["target"].lower()
        if target and target not in self.names:
            raise Refusal(f"build.target: {name} has no stage {target}; its named stages are: {', '.join(self.names) or 'none'}")
        block = self.names.get(target, len(self.blocks) - 1)
        self.need(block, name)
        if needs := {source: where for source, where in self.needed.items() if isinstance(source, str) and source not in ("scratch", *self.request["images"])}:
            return {"needs": needs} | self.guess_reads(block)
        result = self.stage(block)
        if self._context and self._context.unlisted:
            return {"reads": self._context.unlisted}
        result.steps += [step | {"user": result.config.get("User", "")} for step in result.volumes]
        notes = [f"build.args: {name} has no ARG {arg}" for arg in self.given if arg not in self.declared and not self.is_fragment]
        return {"stages": self.stages, "config": result.config, "notes": self.notes + notes}


def plan(request: Json) -> Json:
    try:
        return Plan(request).answer()
    except Refusal as refusal:
        return {"error": "".join(c if c.isprintable() else ascii(c)[1:-1] for c in str(refusal))}


if __name__ == "__main__":
    sys.path.append(sys.argv[1])
    print(json.dumps(plan(json.load(sys.stdin)), separators=(",", ":")))
