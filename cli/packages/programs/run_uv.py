"""Runs uv for the CLI, in the function's directory.

    resolve PLAN       writes WORK/lock.txt
    install PLAN       installs a lock into the plan's target
    tool PLAN          installs the requirements and their dependencies into the plan's target
    project UV WORD... runs uv with pip's settings for connections

PLAN is a JSON file (cli/packages/uv.c). A failure that uv does not explain is written to WORK/error.
"""

from __future__ import annotations

import importlib.metadata
import json
import os
import re
import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote, urlsplit, urlunsplit

from pip_settings import SOURCE_ADVICE, UV_INDEXES, PipSettings, UnusableSource, local_path

VARIABLE = re.compile(r"\$\{([A-Z0-9_]+)\}")
URL = re.compile(r"(?:[a-z][a-z0-9+]*://|\$\{)[^\s\"']+")
HASH = re.compile(r"\s+--hash[= ]\s*(\S+)")
PIN = re.compile(r"([\w.-]+)==([^\s;]+)")
NAMED = re.compile(r"\w[\w.-]*\s*(\[[^]]*\])?\s*($|[<>=!~;(])")
SECRET_BYTES_MIN = 4
TOKEN_CHANGES_MIN = 4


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


def path_tokens(text: str) -> list[str]:
    """The random words in the paths of URLs, as common/function/credential_file.h finds them."""
    words = re.findall(r"(?a)[\w-]{16,}", " ".join(re.findall(r"://[^/\s?#]*([^\s?#]*)", text)))
    return [word for word in words if len(re.findall(r"(?=\d[A-Za-z]|[A-Za-z]\d|[a-z][A-Z])", word)) >= TOKEN_CHANGES_MIN]


def git_login_take(url: str) -> str | None:
    """Stores a Git URL's login (cli/packages/git_logins.h), and returns the URL without it; None if the URL must stay as it is."""
    if not re.match(r"git\+https?://[^/]*@", url) or "SKEP_GIT_FOLDER" not in os.environ:
        return None
    parts = urlsplit(without_revision(url))
    login, _, host = parts.netloc.rpartition("@")
    if login.startswith(":"):
        raise Refused(f"the login for {host}{parts.path} has no user name, so write one before the colon")
    environ = {**os.environ, "SKEP_GIT_URLS": f"{parts.scheme[4:]}://{quote(login, safe=':%')}@{host}{parts.path}"}
    stored = subprocess.run(["/bin/sh", f"{environ['SKEP_GIT_FOLDER']}/git", "--skep-store"], env=environ).returncode == 0
    return url.replace(f"{login}@", "", 1) if stored else None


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
    rest = rest if rest == line else re.sub(r"""^(["'])(.*)\1$""", r"\2", rest)
    return rest if rest == line or re.match(r"[./$]|[^/]*[:@]", rest) else f"./{rest}"


def for_uv(line: str) -> str:
    """Rewrites what only pip accepts: options after a requirement, which it ignores, variables outside URLs, and >=1.*."""
    line = not_editable(line)
    bare = re.split(r"\s+--?[a-zA-Z]", line)[0]
    if not urls_of(bare):
        bare = re.sub(r"([<>]=?\s*[\d.]+)\.\*", r"\1", re.sub(r"#egg=[\w.-]+(?=$|[\s\[;])", "", expanded(bare)))
    return bare + "".join(f" --hash={digest}" for digest in HASH.findall(line))


def is_option(line: str) -> bool:
    return line.startswith("-") and not re.match("-[rce]|--requirement|--constraint|--editable", line)


def is_named(line: str) -> bool:
    """Whether the package comes from an index."""
    return bool(NAMED.match(line)) and not re.match(r"\S+\.(whl|zip|tgz|tar\.\w+)\b", line)


def path_of(line: str) -> Path | None:
    """The file or directory of a requirement without hashes."""
    source = re.sub(r"^[\w.-]+(\[.*?\])?\s*@\s*|(\[[^]/]*\])?\s*(;.*)?$", "", expanded(line))
    path = None if is_named(line) else local_path(source)
    return path and path.joinpath(*re.findall(r"[#&]subdirectory=([^&]+)", source))


def is_directory(line: str) -> bool:
    return os.path.isdir(path_of(HASH.sub("", line)) or "")


def distributions(folders: list[str]) -> dict[str, importlib.metadata.Distribution]:
    return {canonical(d.metadata["Name"]): d for d in reversed(list(importlib.metadata.distributions(path=folders))) if "Name" in d.metadata}


class Installer:
    def __init__(self, plan: dict[str, Any]) -> None:
        self.plan, self.work = plan, Path(plan["work"])
        self.requirements = list(map(for_uv, plan["requirements"]))
        self.said = ""  # by the last run of uv
        self.urls = [(name_of(line), url) for line in self.requirements + plan["constraints"] for url in urls_of(line)]
        self.needs_all_sources = True
        self.secrets: dict[str, str] = {}
        self.tokens: list[str] = []  # in the paths of the sources
        for url in urls_of("\n".join(self.requirements + plan["constraints"] + plan["options"] + plan["lock"])):
            parts = urlsplit(expanded(url) if url.startswith("$") else url)
            literal = [parts.password or parts.username or "", parts.query] if "http" in parts.scheme else []
            self.secrets.update({text: "****" for text in literal if not VARIABLE.search(text)})
            for found in VARIABLE.finditer(url):
                self.secrets.update({form: found[0] for form in (expanded(found[0]), quote(expanded(found[0])))})

    def configure(self, options: list[str], has_hashes: bool = False) -> None:
        self.settings = PipSettings([*map(expanded, options), *(["--find-links wheels"] if os.path.isdir("wheels") else [])])
        # Without one of the sources, an index could supply another package of the same name. Only hashes rule that out.
        self.needs_all_sources = not has_hashes and not self.settings.is_on("no-index")
        self.sources = self.settings.lines()
        self.constraints = list(map(for_uv, self.plan["constraints"])) + [f"-c {local_path(name) or name}" for name in self.settings.lists["constraint"]]
        for parts in map(urlsplit, urls_of("\n".join(self.sources))):
            self.secrets.setdefault(parts.password or parts.username or "", "****")
        uv_indexes = [os.environ.get(name, "") for name in UV_INDEXES]
        self.tokens = path_tokens(" ".join(source for source in self.settings.indexes() + self.settings.lists["find-links"] + uv_indexes if "http" in source))
        if self.needs_all_sources:
            self.settings.sources_check()
            self.logins_check()

    def logins_check(self) -> None:
        """While uv takes the best version of all indexes, it silently skips one that refuses it. So each index is first asked alone."""
        if not self.settings.lists["extra-index-url"]:
            return
        for index in self.settings.indexes():
            if local_path(index):
                continue
            self.run("compile", [f"--index-url {index}", "pip==0.0.0"], "--no-deps", "--index-strategy=first-index", quiet=True)
            has_login = without_secrets(index) != index or path_tokens(index)  # A public bucket answers 403 for each package that it lacks.
            if "401 Unauthorized" in self.said or (has_login and "403 Forbidden" in self.said):
                raise UnusableSource(f"the index at {location(index)[0]} refuses access; pass a valid login, or remove the index")

    def redacted(self, text: str) -> str:
        for secret in sorted(self.secrets, key=len, reverse=True):
            text = text.replace(secret, self.secrets[secret]) if len(secret) >= SECRET_BYTES_MIN else text
        return text

    def shown(self, text: str) -> str:
        """Unlike `redacted`, this must not change a line of a lock: a package's URL may need the token."""
        text = self.redacted(text)
        for token in self.tokens:
            text = text.replace(token, "****")
        return text

    def file(self, name: str, lines: list[str]) -> str:
        (self.work / name).write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
        return str(self.work / name)

    def input_file(self, name: str, lines: list[str]) -> str:
        return self.file(name, [URL.sub(lambda url: git_login_take(expanded(url[0])) or url[0], line) for line in lines])

    def run(self, verb: str, lines: list[str], *words: str, quiet: bool = False) -> str | None:
        """Returns uv's standard output, or None if it fails."""
        command = [self.plan["uv"], "pip", verb, "--python", self.plan["python"] or sys.executable, "--no-sources", "--color=never", *words]
        command += [] if self.plan["python"] else ["--python-version", self.plan["version"]]
        # The settings in a pyproject.toml belong to uv.lock.
        command += [] if os.path.exists("uv.toml") else ["--project", str(self.work)]
        command += ["-r"] * (verb == "install") + [self.input_file("requirements.in", lines)]
        environ = {**self.settings.environment(with_indexes=True), "UV_LINK_MODE": "hardlink", "UV_COMPILE_BYTECODE": "0", "UV_NO_WRAP": "1"}
        environ["TMPDIR"] = str(self.work)  # uv leaves a lock file there for each package that it builds from source.
        self.said = ""
        with open(self.work / "output", "wb") as output:
            with subprocess.Popen(command, env=environ, stdout=output, stderr=subprocess.PIPE, text=True, errors="replace") as process:
                for line in process.stderr or ():
                    self.said += line
                    if not quiet and not line.startswith("Using "):
                        print(self.shown(line.replace(f"{self.work}/", "")), end="", file=sys.stderr, flush=True)
        links = [line for line in lines if line.startswith("--find-links")]
        unread = list(map(location, re.findall(r"Failed to read `--find-links` URL: (\S+)", self.said)))
        if process.returncode != 0 and (gone := [line for line in links if location(line.split()[1]) in unread]):
            if self.needs_all_sources:
                raise UnusableSource(f"a --find-links URL cannot be read; {SOURCE_ADVICE}")
            print("warning: continuing without that --find-links URL", file=sys.stderr)
            return self.run(verb, [line for line in lines if line not in gone], *words)
        # A package of a private index may depend on a URL, which uv follows only if the user names it too.
        needed = [line for line in re.findall(r"Consider adding `(.+ @ .+)` to your", self.said) if line not in lines]
        if process.returncode != 0 and needed and "--no-deps" not in words:
            print(f"warning: resolving again with the URL of {name_of(needed[0])}", file=sys.stderr)
            return self.run(verb, lines + needed, *words)
        if process.returncode != 0 and "error sending request" in self.said and links and "--no-index" not in lines:
            if self.needs_all_sources:
                raise UnusableSource("an index cannot be reached; to install only from wheels/ and --find-links, put --no-index into the requirements")
            print("warning: an index cannot be reached, so only wheels/ and --find-links are searched", file=sys.stderr)
            return self.run(verb, ["--no-index", *(line for line in lines if not re.match("--(extra-)?index-url", line))], *words)
        if process.returncode != 0 and not quiet and re.search("Failed to fetch|401 Unauthorized", self.said):
            raise UnusableSource("uv failed; see its output above")
        return (self.work / "output").read_text(encoding="utf-8") if process.returncode == 0 else None

    def of_conda(self) -> dict[str, importlib.metadata.Distribution]:
        return distributions([f"{Path(self.plan['python']).parents[1]}/lib/python{self.plan['version']}/site-packages"] if self.plan["conda"] else [])

    def stand_in(self, name: str, installed: importlib.metadata.Distribution) -> str:
        """A requirement for a wheel with only the metadata of an installed package, since uv resolves without regard to what is installed."""
        stem = f"{name.replace('-', '_')}-{installed.version.replace('-', '_')}"
        fields = [("Metadata-Version", "2.1"), ("Name", name), ("Version", installed.version), *(("Requires-Dist", r) for r in installed.requires or ()),
                  *(("Provides-Extra", extra) for extra in installed.metadata.get_all("Provides-Extra") or ())]
        path = self.work / f"{stem}-py3-none-any.whl"
        with zipfile.ZipFile(path, "w") as wheel:
            wheel.writestr(f"{stem}.dist-info/METADATA", "".join(f"{key}: {value}\n" for key, value in fields))
        return f"{name} @ {path.as_uri()}"

    def own_url(self, name: str, url: str) -> str | None:
        """How the requirements write the URL. Two packages may differ only in their query."""
        found = [(own_name != canonical(name), own) for own_name, own in self.urls if location(without_revision(own)) == location(without_revision(url))]
        return min(found)[1] if found else None

    def locked_line(self, line: str) -> str:
        """Takes this machine's paths and credentials out of a line that uv wrote."""
        if is_named(line):
            return line
        if local := path_of(line):
            path = os.path.relpath(local)
            return path if path.split("/")[0] in (".", "..") else f"./{path}"
        name, at, url = line.rpartition(" @ ")
        own, below = self.own_url(name, url), re.findall(r"[#&](subdirectory=[^&]+)", url)
        commit = f"@{revision_of(url)}" if url.startswith("git+") else ""
        url = without_secrets(without_revision(own)) if own else self.redacted(without_secrets(without_revision(url)))
        fragment = below + ([f"requested={revision_of(own)}"] if commit and own else [])
        return f"{name}{at}{url}{commit}" + ("#" + "&".join(fragment) if fragment else "")

    def at_earlier_commit(self, line: str) -> str:
        """A repository stays at the commit of the outdated lock while the requirement names the same branch or tag."""
        for own in urls_of(line):
            for locked in urls_of("\n".join(self.plan["lock"])):
                if locked.endswith(f"requested={revision_of(own)}") and location(without_revision(own)) == location(without_revision(locked)):
                    return line.replace(own, f"{without_revision(own)}@{revision_of(locked)}" + "".join(own.partition("#")[1:]))
        return line

    def resolve(self) -> bool:
        self.configure(self.plan["options"])
        wanted = self.sources + [self.at_earlier_commit(HASH.sub("", line)) for line in self.requirements]
        constraints, kept = [HASH.sub("", line) for line in self.constraints], self.of_conda()
        if kept:
            words = ["-c", self.input_file("constraints.txt", constraints)] if constraints else []
            if (report := self.run("install", wanted, "--dry-run", "--output-format=json", "--quiet", *words)) is None:
                return False
            for change in json.loads(report)["changes"]:
                kept.pop(canonical(change["name"]), None)
        constraints += [self.stand_in(name, installed) for name, installed in kept.items()]
        # uv prefers the versions that it finds in its output file.
        words = ["-o", self.file("resolved.txt", [pin[0] for pin in map(PIN.match, self.plan["lock"]) if pin])]
        words += ["-c", self.input_file("constraints.txt", constraints)] if constraints else []
        words += ["--refresh"] if any(map(is_directory, self.requirements)) else []
        if (resolved := self.run("compile", wanted, "--generate-hashes", "--no-header", "--no-annotate", "--no-universal", *words)) is None:
            return False
        self.lock_write([line for line in resolved.replace("\\\n", "").splitlines()
                         if line[:1] not in "#-" and not (name_of(line) in kept and self.work.name in line)])
        return True

    def lock_write(self, resolved: list[str]) -> None:
        """The hashes of the requirements replace those of the index, so that the installation checks them."""
        def keys(line: str) -> list[object]:
            bare = HASH.sub("", line)
            return [path_of(bare), *map(location, urls_of(bare)), name_of(bare) if is_named(bare) else None]

        given: dict[object, list[str]] = {}
        for line in self.constraints + self.requirements:
            for key in filter(None, keys(line)):
                given.setdefault(key, []).extend(HASH.findall(line))
        strict = self.settings.is_on("require-hashes") or all(map(HASH.search, self.requirements))
        lines = []
        for line in resolved:
            locked, own = self.locked_line(HASH.sub("", line)), [digest for key in keys(line) for digest in given.get(key, ())]
            if strict and not own:
                raise Refused(f"the requirements must have hashes for all packages, but have none for {locked}")
            hashes = own or HASH.findall(line)
            lines.append((" \\\n    " if len(hashes) > 1 else " ").join([locked, *(f"--hash={digest}" for digest in hashes)]))
        public = [line for line in self.plan["options"] if not re.search(r"[\s=](/|file:)", line) and all(without_secrets(u) == u for u in URL.findall(line))]
        self.file("lock.txt", [line for line in public if not path_tokens(line)] + sorted(lines))

    def with_secrets(self, line: str) -> str:
        """Puts back what without_secrets has dropped."""
        locked = next(iter(urls_of(line)), "")
        own = without_revision(self.own_url(name_of(line), locked) or "")
        return line.replace(f" @ {without_secrets(own)}", f" @ {own}", 1) if own not in line else line

    def install_lines(self, lines: list[str], *words: str) -> bool:
        """If sources have different files of one version, uv tries only the first, but pip may have locked another."""
        extra = [line for line in self.sources if line.startswith(("--extra-index-url", "--find-links"))]
        choices = [[line for line in self.sources if line not in extra or line == kept] for kept in ("", *extra)]
        while lines and self.run("install", self.sources + lines, *words) is None:
            names = re.findall(r"Hash mismatch for `([\w.-]+)==", self.said)
            failed = [line for line in lines if name_of(line) in names]
            if not failed or not extra or all(self.run("install", sources + failed, *words, quiet=True) is None for sources in choices):
                return False
            print(f"warning: installed {names[0]} from another source, whose file has the locked hash", file=sys.stderr)
            lines = [line for line in lines if line not in failed]
        return True

    def install(self) -> bool:
        lines = [self.with_secrets(for_uv(line)) for line in self.plan["lock"] if not is_option(line)]
        # A repeated --index-url would drop the extra indexes.
        options = self.plan["options"] + [line for line in self.plan["lock"] if is_option(line) and line not in self.plan["options"]]
        self.configure(options, has_hashes=all(HASH.search(line) for line in lines if is_named(HASH.sub("", line))))
        words = ["--no-deps", "--target", self.plan["target"]]
        if self.settings.is_on("no-build"):  # Unlike --only-binary, it does not make the resolution choose older versions.
            words.append("--no-build")
        for local in (False, True):  # uv would reuse its build of a directory after an edit.
            some = [line for line in lines if is_directory(line) == local]
            if not self.install_lines(some, *words, *["--reinstall"] * local):
                return False
        if self.plan["foreign"]:
            self.foreign_check()
        return True

    def foreign_check(self) -> None:
        """Refuses another tool's lock file unless it satisfies the requirements."""
        installed = self.of_conda() | distributions([self.plan["target"]])
        present = self.file("constraints.txt", [self.stand_in(name, each) for name, each in installed.items()])
        wanted = self.requirements + [line for line in self.constraints if name_of(line) in installed]
        wanted = list(filter(is_named, (re.sub(r"\s*@\s*\S*[^\s;]", "", expanded(HASH.sub("", line))) for line in wanted)))

        def satisfied(lines: list[str]) -> bool:
            return self.run("compile", lines, "--no-index", "--no-deps", "-c", present, quiet=True) is not None

        for line in () if satisfied(wanted) else wanted:
            if not satisfied([line]):
                name = name_of(line)
                raise Refused(f"{self.plan['foreign']} has {f'{name} {installed[name].version}' if name in installed else f'no {name}'}, but the "
                              f"requirements ask for {line}; update the file with the tool that wrote it, or delete it")

    def tool(self) -> bool:
        self.configure([])
        return self.run("install", self.sources + self.requirements, "--quiet", "--target", self.plan["target"]) is not None


def main() -> int:
    installer = None
    try:
        if sys.argv[1] == "project":
            os.execvpe(sys.argv[2], sys.argv[2:], PipSettings([]).environment(with_indexes=False))
        installer = Installer(json.loads(Path(sys.argv[2]).read_text(encoding="utf-8")))
        return 0 if getattr(installer, sys.argv[1])() else 1
    except (Refused, ValueError, OSError) as error:
        if installer is None:
            sys.exit(f"error: {error}")
        installer.file("error", [installer.shown(str(error))])
        return 1


sys.exit(main())
