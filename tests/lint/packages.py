"""What the build reads and what our programs and scripts start must come from packages that deploy/install-deps.sh installs, or
that every Debian has: else it works only on machines that have the rest by chance.

usage: packages.py BUILD      a build folder of the release preset, complete

Headers are those of ninja's dependency log. Programs are found in scripts where a command stands, in Python and C where an
argument list begins, and by full path; modules of Python where they are imported, and libraries by the names that C loads them
by. What this machine lacks is not seen.
"""

from __future__ import annotations

import ast
import glob
import os
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))

FOLDERS = ("/usr/sbin", "/usr/bin", "/sbin", "/bin", *glob.glob("/usr/lib/*-linux-gnu"))
MODULES = "/usr/lib/python3/dist-packages"

# Which lists must have what a file starts: the first row that fits its path.
USERS = (
    (r"tests/bench/", ("--dev", "--bench")),
    (r"tests/arm64/|deploy/arm64-root\.sh$", ("--dev", "--arm64")),
    (r"(tests|simulations|\.ci)/|deploy/install-deps\.sh$", ("--dev",)),
    (r"docs/examples/fastapi/", ("--dev",)),
    (r"docs/examples/(go|rust|node|java|chromium|libreoffice)/", ("--examples",)),
    (r"deploy/((build-packages|apt-repository)\.sh$|debian/)", ("--packages",)),
    (r"deploy/archive/install$", ("--dev",)),  # It is for hosts with systemd, which the tests boot.
    (r"deploy/mkdocs_hooks\.py$", ("--dev",)),  # Only MkDocs runs it, which --dev installs.
    (r"deploy/|docs/", ()),
    (r"", ("--run", "--gvisor")),
)
# The benchmarks' peers that CMake builds only where it finds their library. Every other object must build with the default list.
# Newer versions of CMake also log the libraries that a program links.
PEER_TARGETS = re.compile(r"tests/bench/.*/(gearman_peer|queue_rabbitmq)\.c\.o$|bin/(gearman_peer|queue_peers)$")
# Scripts do without them, or are run by hand on a machine that has them; nodes with GPUs have their driver's libraries. Only the
# workstation from which you install a cluster needs ssh. Without xdg-open, you open the printed address yourself.
OPTIONAL = {"sudo", "ssh", "micromamba", "node", "npm", "xdg-open", "libcuda.so.1", "libnvidia-ml.so.1"}
# deploy/install-toolchain.sh installs these.
OPTIONAL |= {"gcc", "cc", "gcov", "cmake", "ctest"}
# The base image's scripts download the first if the node lacks it, and write the second into an image.
# The examples in other languages use the reader's own compilers. The Python client starts lsof only on macOS, which includes it, and the BSDs.
PROVIDED = {"cli/build/programs": {"mmdebstrap", "/usr/sbin/policy-rc.d"}, "clients/python/skep/_client": {"lsof"},
            "docs/examples/go": {"go"}, "docs/examples/rust": {"rustc"}, "docs/examples/java": {"javac"}}

COMMAND = re.compile(
    r"""(?:^|[;&|({`!]|\b(?:if|then|else|elif|while|until|do|exec|env|sudo|command\ -v|setsid|time)\b|"\$\{\w+\[@\]\}"
        |\b(?:xargs|timeout|unshare|nice|setarch)\b(?:\ +(?:-[\w=-]+|\d+))*)
        [ \t]*(?:\w+=\S*[ \t]+)*([a-z][\w.+-]*)(?=[\s;|&)]|$)(?!\))""", re.M | re.X)
FULL_PATH = re.compile(r"(?<![\w$}.])/(?:usr/)?s?bin/[\w.+-]+")
C_ARGUMENTS = re.compile(r'\b(?:args|argv|command)\[\] *= *\{\s*"([\w.+-]+)"|\b(?:popen|system|execvp|execlp|posix_spawnp)\("([\w.+-]+)')

Uses = dict[str, set[str]]  # a path or name, and who uses it


def programs_of_shell(text: str) -> Iterator[str]:
    text = re.sub(r"(^|\s)#.*", r"\1", text.replace("\\\n", " "))
    # Patterns and the like, and lists of words. Quoted scripts have more than one line.
    text = re.sub(r"'[^'\n]*'|=\([^)$]*\)", "''", text)
    # One match may hold where the next begins.
    at = 0
    while match := COMMAND.search(text, at):
        yield match.group(1)
        at = max(match.start(1), match.start() + 1)
    yield from FULL_PATH.findall(text)


def programs_of_c(text: str) -> Iterator[str]:
    text = re.sub(r"/\*.*?\*/", "", text, flags=re.S)
    for names in C_ARGUMENTS.findall(text):
        yield from filter(None, names)
    yield from re.findall(r'"(/(?:usr/)?s?bin/[\w.+-]+|lib[\w+-]+\.so(?:\.\d+)+)"', text)


def programs_of_python(text: str) -> Iterator[str]:
    """Also modules, as paths. A block for type checkers never runs, and they bring their own typing_extensions."""
    tree = ast.parse(text)
    for node in ast.walk(tree):
        if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING":
            node.body = [each for each in node.body if getattr(each, "module", "") != "typing_extensions"]
    for node in ast.walk(tree):
        if isinstance(node, ast.Call):
            for argument in node.args:
                if isinstance(argument, ast.List) and argument.elts and isinstance(argument.elts[0], ast.Constant):
                    yield str(argument.elts[0].value)
        elif isinstance(node, (ast.Import, ast.ImportFrom)):
            names = [alias.name for alias in node.names] if isinstance(node, ast.Import) else [node.module or ""]
            for name in names:
                yield from (path for path in (f"{MODULES}/{name.split('.')[0]}{end}" for end in ("/__init__.py", ".py")) if os.path.exists(path))


def program_path(name: str) -> str | None:
    """Where this machine has it, of Debian's folders; a module's path is one already."""
    paths = [name] if name.startswith("/") else [f"{folder}/{name}" for folder in FOLDERS]
    return next((path for path in paths if os.path.isfile(path)), None)


def brings_packages(path: str) -> bool:
    """Whether the file belongs to an example whose image or manifest installs what it imports."""
    is_python_example = path.startswith("docs/examples/") and path.endswith(".py")
    if is_python_example and re.search(r"^[^#\n]*\.pip_install\(", Path(ROOT, path).read_text(encoding="utf-8"), re.M):
        return True
    manifest = Path(ROOT, path).with_name("skep.yaml")
    return manifest.exists() and re.search(r"^packages:", manifest.read_text(encoding="utf-8"), re.M) is not None


def programs(files: Iterable[str]) -> dict[tuple[str, ...], Uses]:
    """By the lists that must have them."""
    found: dict[tuple[str, ...], Uses] = {}
    shell = set(listing("shell"))
    for path in files:
        if brings_packages(path):
            continue
        with open(os.path.join(ROOT, path), encoding="utf-8", errors="replace") as f:
            if path in shell:
                names = set(programs_of_shell(f.read()))
            elif path.endswith((".c", ".h")):
                names = set(programs_of_c(f.read()))
            elif path.endswith(".py"):
                names = set(programs_of_python(f.read()))
            else:
                names = {"make", *programs_of_shell(re.sub(r'"[^"\n]*"', "", f.read()))} if path.endswith("/Makefile") else set()
        lists = next(lists for pattern, lists in USERS if re.match(pattern, path))
        for name in names - OPTIONAL - PROVIDED.get(os.path.dirname(path), set()):
            where = program_path(name)
            if where:
                found.setdefault(lists, {}).setdefault(where, set()).add(path)
    return found


def listing(kind: str) -> list[str]:
    return run([os.path.join(HERE, "files.sh"), kind]).splitlines()


def run(command: list[str], codes: tuple[int, ...] = (0,)) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False, env={**os.environ, "LC_ALL": "C"})
    if done.returncode not in codes:
        sys.exit(f"packages: {' '.join(command[:4])}: {done.stderr.strip()}")
    return done.stdout


def headers(log: str) -> dict[tuple[str, ...], Uses]:
    """The system's headers in `ninja -t deps`, by the lists that must have them, with the first object that reads each."""
    found: dict[tuple[str, ...], Uses] = {}
    target = ""
    for line in log.splitlines():
        if not line.startswith(" "):
            target = line.split(":")[0]
            continue
        path = os.path.normpath(line.strip())
        if path.startswith(("/usr/", "/opt/")):
            lists = ("--bench",) if PEER_TARGETS.match(target) else ()
            found.setdefault(lists, {}).setdefault(path, {target})
    return found


def without_compiler_files(log: str) -> str:
    """A GCC that is not Debian's brings its own headers and runtime libraries, in the directory above its lib/gcc."""
    runtime = os.path.realpath(run(["gcc", "-print-libgcc-file-name"]).strip())
    prefix = runtime.partition("/lib/gcc/")[0]
    if prefix == "/usr":
        return log
    return "\n".join(line for line in log.splitlines() if not line.lstrip().startswith(f"{prefix}/lib/"))


def libraries(build: str) -> Uses:
    """What the programs that are installed load: --run must have it."""
    found: Uses = {}
    folder = os.path.join(build, "bin")
    for name in sorted(os.listdir(folder)):
        if name.startswith("skep"):
            for path in re.findall(r"=> (/\S+)", run(["ldd", os.path.join(folder, name)], codes=(0, 1))):
                found.setdefault(path, set()).add(name)
    return found


def too_new(build: str) -> Iterator[str]:
    """The release archive must load with glibc 2.34."""
    for path in sorted(glob.glob(os.path.join(build, "bin", "skep*"))):
        for symbol, minor in re.findall(r"UND (\w+)@GLIBC_2\.(\d+)", run(["readelf", "--wide", "--dyn-syms", path], codes=(0, 1))):
            if 34 < int(minor) <= 36:  # The archive is built with glibc 2.36.
                yield f"{os.path.basename(path)} needs {symbol} of glibc 2.{minor}; see common/newer_syscalls.c"


class Packages:
    """What dpkg knows of this machine."""

    def __init__(self, status: str) -> None:
        """status: rows of package, dependencies, what it provides, essential, priority; divided by tabs."""
        self.needs: dict[str, list[list[str]]] = {}
        self.providers: dict[str, set[str]] = {}
        self.basic: set[str] = set()
        for line in status.splitlines():
            name, depends, provides, essential, priority = line.split("\t")
            self.needs[name] = [[bare(word) for word in group.split("|")] for group in depends.split(",") if group.strip()]
            for word in filter(str.strip, provides.split(",")):
                self.providers.setdefault(bare(word), set()).add(name)
            if essential == "yes" or priority == "required" or name == "apt":  # whose priority differs between its versions
                self.basic.add(name)

    def closure(self, names: Iterable[str]) -> set[str]:
        """The packages that a bare Debian has once these are installed. Of alternatives apt takes the first that it can."""
        found: set[str] = set()
        todo = [*names, *self.basic]
        while todo:
            name = todo.pop()
            if name in found:
                continue
            found.add(name)
            if name not in self.needs:
                todo += self.providers.get(name, ())
            for group in self.needs.get(name, ()):
                todo.append(next((word for word in group if word in self.needs or word in self.providers), group[0]))
        return found


def bare(word: str) -> str:
    """`libc6:any (>= 2.3)` is libc6."""
    return re.split(r"[ :(]", word.strip())[0]


def spellings(path: str) -> list[str]:
    """A package may have installed it below /lib or /usr/lib, or by the name that a link leads to."""
    out: list[str] = []
    for each in (path, os.path.realpath(path)):
        short = re.sub(r"^/usr/(?=(bin|sbin|lib\w*)/)", "/", each)
        out += [each, short, "/usr" + short if short == each and not each.startswith("/usr/") else each]
    return list(dict.fromkeys(out))


def owners(paths: Iterable[str]) -> dict[str, str]:
    """The package of each path that has one: one question for all."""
    names = {path: spellings(path) for path in paths}
    known: dict[str, str] = {}
    for line in run(["dpkg", "-S", *sorted({name for all_names in names.values() for name in all_names})], codes=(0, 1)).splitlines():
        who, _, path = line.partition(": ")
        if not who.startswith("diversion by"):
            known[path] = bare(who.split(",")[0])
    return {path: next(known[name] for name in all_names if name in known) for path, all_names in names.items() if any(name in known for name in all_names)}


def missing(uses: Uses, owner: dict[str, str], present: set[str], what: str) -> Iterator[str]:
    """One line for each path that a machine with the packages `present` lacks."""
    for path, users in sorted(uses.items()):
        package = owner.get(path)
        if package not in present:
            some = ", ".join(sorted(users)[:3])
            whose = f"is in {package}, which is not among {what}" if package else "is in no package"
            yield f"{path} {whose}; used by {some}"


def main() -> None:
    if len(sys.argv) != 2 or not os.path.exists(os.path.join(sys.argv[1], "build.ninja")):
        sys.exit("usage: packages.py BUILD")
    build = sys.argv[1]
    included = headers(without_compiler_files(run(["ninja", "-C", build, "-t", "deps"])))
    checks: list[tuple[tuple[str, ...], Uses]] = [
        *included.items(),
        (("--run",), libraries(build)),
        *programs(listing("all")).items(),
    ]
    status = run(["dpkg-query", "-W", "-f", "${Package}\t${Pre-Depends},${Depends}\t${Provides}\t${Essential}\t${Priority}\n"])
    packages = Packages(status)
    owner = owners(path for _, uses in checks for path in uses)
    bad = list(too_new(build))
    for lists, uses in checks:
        names = run([os.path.join(ROOT, "deploy/install-deps.sh"), *lists, "--list"]).split()
        # Only of a package that is installed is it known what it brings along.
        if "--examples" in lists and not set(names) <= packages.needs.keys():
            continue
        what = " ".join(("what deploy/install-deps.sh", *lists, "installs"))
        bad += missing(uses, owner, packages.closure(names), what)
    for line in bad:
        print(f"packages: {line}", file=sys.stderr)
    if not included:
        sys.exit(f"packages: {build} has no dependency log: build it first")
    sys.exit(1 if bad else 0)


if __name__ == "__main__":
    main()
