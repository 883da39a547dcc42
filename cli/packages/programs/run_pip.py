"""Runs pip for the CLI, in the function's directory: `resolve PLAN` writes WORK/lock.txt, and `install PLAN` installs a lock into WORK/parts.

PLAN is a JSON file (cli/packages/pip.c). A failure that pip does not explain is written to WORK/error.
"""

from __future__ import annotations

import importlib
import importlib.metadata
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote, urlsplit, urlunsplit

# pip chooses wheels for --python-version, but evaluates conditions for its own interpreter.
PIP_FOR_VERSION = """# lint: allow words: the name of pip's module
import runpy, sys
del sys.path[0]
from pip._vendor.packaging import markers
version = sys.argv.pop(1)
target = dict(markers.default_environment(), python_version=version, python_full_version=version + ".0", implementation_version=version + ".0")
markers.default_environment = target.copy
runpy.run_module("pip", run_name="__main__", alter_sys=True)
"""
VARIABLE = re.compile(r"\$\{([A-Z0-9_]+)\}")
URL = re.compile(r"(?:[a-z][a-z0-9+]*://|\$\{)[^\s\"']+")
HASH = re.compile(r"\s+--hash[= ]\s*(\S+)")
PIN = re.compile(r"([\w.-]+)==([^\s;]+)")
SECRET_BYTES_MIN = 4


class Refused(Exception):
    pass


def canonical(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def expanded(text: str) -> str:
    return VARIABLE.sub(lambda found: os.environ.get(found[1]) or found[0], text)


def urls_of(text: str) -> list[str]:
    """A variable may hold the whole URL."""
    return [url for url in URL.findall(text) if "://" in expanded(url)]


def name_of(line: str) -> str:
    return canonical(re.split(r"[^\w.-]", line)[0])


def without_secrets(url: str) -> str:
    """Drops a login or a query unless it comes from variables."""
    parts = urlsplit(url)
    login, _, host = parts.netloc.rpartition("@")
    keeps_login = VARIABLE.search(login.split(":")[-1]) or "http" not in parts.scheme
    if keeps_login or not login:
        host = parts.netloc
    query = parts.query if VARIABLE.search(parts.query) else ""
    return url if (host, query) == (parts.netloc, parts.query) else urlunsplit(parts._replace(netloc=host, query=query))


def without_revision(url: str) -> str:
    """Also drops the fragment."""
    parts = urlsplit(url)
    return urlunsplit(parts._replace(path=parts.path.rsplit("@", 1)[0] if "+" in parts.scheme else parts.path, fragment=""))


def revision_of(url: str) -> str:
    path = urlsplit(url).path
    return quote(path.rsplit("@", 1)[1]) if "@" in path else "HEAD"


def location(url: str) -> tuple[str, str]:
    parts = urlsplit(expanded(url))
    return parts.netloc.rpartition("@")[2], unquote(parts.path)


def not_editable(line: str) -> str:
    """The option makes a bare word a directory."""
    rest = re.sub(r"^(-e|--editable)[\s=]*", "", line)
    return rest if rest == line or re.match(r"[./$]|[^/]*[:@]", rest) else f"./{rest}"


class Pip:
    def __init__(self, plan: dict[str, Any]) -> None:
        self.plan, self.work = plan, Path(plan["work"])
        self.requirements = [not_editable(line) for line in plan["requirements"]]
        self.urls = [(name_of(line), url) for line in self.requirements + plan["constraints"] for url in urls_of(line)]
        self.secrets: dict[str, str] = {}
        for url in urls_of("\n".join(self.requirements + plan["constraints"] + plan["options"] + plan["lock"])):
            parts = urlsplit(expanded(url) if url.startswith("$") else url)
            literal = [parts.password or parts.username or "", parts.query] if "http" in parts.scheme else []
            self.secrets.update({text: "****" for text in literal if not VARIABLE.search(text)})
            for found in VARIABLE.finditer(url):
                self.secrets.update({form: found[0] for form in (expanded(found[0]), quote(expanded(found[0])))})

    def redacted(self, text: str) -> str:
        for secret in sorted(self.secrets, key=len, reverse=True):
            text = text.replace(secret, self.secrets[secret]) if len(secret) >= SECRET_BYTES_MIN else text
        return text

    def file(self, name: str, lines: list[str]) -> str:
        (self.work / name).write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
        return str(self.work / name)

    def run(self, lines: list[str], *words: str) -> str | None:
        """Returns pip's output if it fails."""
        version = self.plan["version"]
        command = [sys.executable, "-m", "pip", "install"]
        if version != "%d.%d" % sys.version_info[:2]:
            command = [sys.executable, "-c", PIP_FOR_VERSION, version, "install", "--python-version", version, "--only-binary", ":all:"]
        command += ["--disable-pip-version-check", "--no-input", *words, "-r", self.file("wanted.txt", self.plan["options"] + lines)]
        command += ["--find-links", "wheels"] if os.path.isdir("wheels") else []
        said = []
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace") as process:
            for line in process.stdout or ():
                said.append(line)
                print(self.redacted(line), end="", file=sys.stderr, flush=True)
        return None if process.returncode == 0 else "".join(said)

    def unmet(self, versions: dict[str, str]) -> dict[str, str]:
        """The requirements, by name, that apply to the target and that these versions do not satisfy."""
        parser = importlib.import_module("pip._vendor.packaging.requirements")
        version, unmet = self.plan["version"], {}
        target = {} if version == "%d.%d" % sys.version_info[:2] else {"python_version": version, "python_full_version": f"{version}.0"}
        for line in self.requirements + self.plan["constraints"]:
            try:
                wanted = parser.Requirement(expanded(HASH.sub("", line)))
            except ValueError:
                continue
            name = canonical(wanted.name)
            if wanted.marker and not wanted.marker.evaluate({"extra": "", **target}) or os.path.isfile(wanted.name):
                continue
            if not wanted.specifier.contains(versions[name], prereleases=True) if name in versions else line in self.requirements:
                unmet[name] = self.redacted(HASH.sub("", line))
        return unmet

    def own_url(self, name: str, url: str) -> str | None:
        """How the requirements write the URL. Two packages may differ only in their query."""
        found = [(own_name != canonical(name), own) for own_name, own in self.urls if location(without_revision(own)) == location(without_revision(url))]
        return min(found)[1] if found else None

    def locked_line(self, item: dict[str, Any]) -> str:
        name, download = item["metadata"]["name"], item["download_info"]
        if not item["is_direct"]:
            return f"{name}=={item['metadata']['version']}"
        url, vcs, below = download["url"], download.get("vcs_info"), download.get("subdirectory")
        if url.startswith("file:") and not vcs:
            path = os.path.relpath(os.path.join(unquote(urlsplit(url).path), below or "").rstrip("/"))
            return path if path.split("/")[0] in (".", "..") else f"./{path}"
        url = f"{vcs['vcs']}+{url}" if vcs else url
        own = self.own_url(name, f"{url}@{vcs['commit_id']}" if vcs else url)
        url = without_secrets(without_revision(own)) if own else self.redacted(url)
        fragment = ([f"subdirectory={below}"] if below else []) + ([f"requested={revision_of(own)}"] if vcs and own else [])
        return f"{name} @ {url}" + (f"@{vcs['commit_id']}" if vcs else "") + ("#" + "&".join(fragment) if fragment else "")

    def at_earlier_commit(self, line: str) -> str:
        """A repository stays at the commit of the outdated lock while the requirement names the same branch or tag."""
        for own in urls_of(line):
            for locked in urls_of("\n".join(self.plan["lock"])):
                if locked.endswith(f"requested={revision_of(own)}") and location(without_revision(own)) == location(without_revision(locked)):
                    return line.replace(own, f"{without_revision(own)}@{revision_of(locked)}" + "".join(own.partition("#")[1:]))
        return line

    def earlier_pins(self) -> dict[str, str]:
        """The lines of the outdated lock that still can hold, by name."""
        lines = [HASH.sub("", line) for line in self.plan["lock"]]
        versions = {canonical(found[1]): found[2] for found in map(PIN.fullmatch, lines) if found}
        direct = {canonical(line.split("@")[0].split("[")[0].strip()) for line in self.requirements if "@" in line}
        dropped = self.unmet(versions).keys() | direct
        return {name: f"{name}=={version}" for name, version in versions.items() if name not in dropped}

    def resolve(self) -> bool:
        """pip takes hashes for all requirements or for none, so they are compared here."""
        given = {name_of(line): HASH.findall(line) for line in self.requirements if HASH.search(line)}
        mixed = not all(HASH.search(line) for line in self.requirements)
        wanted = [self.at_earlier_commit(HASH.sub("", line)) for line in self.requirements] if mixed else self.requirements
        pins, report = self.earlier_pins() if mixed else {}, self.work / "report.json"
        # Without --target, pip leaves out what the conda environment already has.
        words = ["--dry-run", "--report", str(report)] + ([] if self.plan["conda"] else ["--target", str(self.work / "unused")])
        while (said := self.run(wanted, *words, "-c", self.file("pins.txt", self.plan["constraints"] + list(pins.values())))) is not None:
            conflicts = {canonical(name) for name in re.findall(r"(?:\(constraint\)|No matching distribution found for) ([\w.-]+)", said)} & pins.keys()
            if not conflicts:
                return False
            print(f"packages.python: resolving again without {', '.join(pins.pop(name) for name in sorted(conflicts))}", file=sys.stderr)
        found = {}
        for item in json.loads(report.read_text(encoding="utf-8"))["install"]:
            archive = item["download_info"].get("archive_info", {})
            digest = archive.get("hashes", {}).get("sha256") or archive.get("hash", "").partition("sha256=")[2]
            hashes, own = [f"sha256:{digest}"] if digest else [], given.get(canonical(item["metadata"]["name"]))
            found[self.locked_line(item)] = own if own and not set(hashes) & set(own) else hashes
        lines = [line + "".join(f" --hash={h}" for h in hashes if given or all(found.values())) for line, hashes in found.items()]
        public = [line for line in self.plan["options"] if not re.search(r"[\s=](/|file:)", line) and all(without_secrets(u) == u for u in URL.findall(line))]
        self.file("lock.txt", public + sorted(lines))
        return True

    def with_secrets(self, line: str) -> str:
        """Puts back what without_secrets has dropped."""
        locked = next(iter(urls_of(line)), "")
        own = without_revision(self.own_url(name_of(line), locked) or "")
        return line.replace(f" @ {without_secrets(own)}", f" @ {own}", 1) if own not in line else line

    def install(self) -> bool:
        lines = [self.with_secrets(not_editable(line)) for line in self.plan["lock"]]
        options = [line for line in lines if line.startswith("-") and not re.match("-r|--requirement", line)]
        parts = [str(self.work / "parts" / name) for name in ("hashed", "plain")]
        for part, hashed in zip(parts, (True, False)):
            some = [line for line in lines if line not in options and bool(HASH.search(line)) == hashed]
            # A repeated --index-url would make pip forget the extra indexes.
            if some and self.run([line for line in options if line not in self.plan["options"]] + some, "--no-deps", "--no-compile", "--target", part) is not None:
                return False
        if self.plan["foreign"]:
            installed = importlib.metadata.distributions(path=parts + (sys.path if self.plan["conda"] else []))
            versions = {canonical(d.metadata["Name"]): d.version for d in reversed(list(installed))}
            for name, line in self.unmet(versions).items():
                raise Refused(f"{self.plan['foreign']} has {f'{name} {versions[name]}' if name in versions else f'no {name}'}, but the "
                              f"requirements ask for {line}; update the file with the tool that wrote it, or delete it")
        return True


def main() -> int:
    pip = Pip(json.loads(Path(sys.argv[2]).read_text(encoding="utf-8")))
    try:
        return 0 if (pip.resolve() if sys.argv[1] == "resolve" else pip.install()) else 1
    except (Refused, ValueError) as error:
        pip.file("error", [pip.redacted(str(error))])
        return 1


sys.exit(main())
