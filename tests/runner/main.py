"""The command line of tests/run.sh, which starts it in the root of the tree."""

import argparse
import io
import os
import secrets
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping

import presets
import tiers
import tree
from session import Session
from tiers import Tier

DESCRIPTION = "Installs the packages that the tests need, builds, and runs tests. Without options: the tier quick, in less than ten minutes."
PRODUCT_TARGETS = [f"{name}/all" for name in ("agent", "cli", "common", "proto", "scheduler", "simulations")]


def parse_options(all_tiers: Mapping[str, Tier]) -> argparse.Namespace:
    listing = "".join(f"  {tier.name:13}{'(heavy suite) ' if tier.directories else ''}{tier.about}\n" for tier in all_tiers.values())
    parser = argparse.ArgumentParser(prog="tests/run.sh", description=DESCRIPTION, epilog=f"tiers (tests/tiers.toml):\n{listing}",
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--ci", action="store_true", help="what CI runs: quick, ci, and one heavy suite; the same commit gives the same tests and seeds")
    mode.add_argument("--full", nargs="*", metavar="TIER", help="every tier, or the named tiers, with new random inputs")
    mode.add_argument("--clean", dest="full", action="store_const", const=["clean"], help="the same as --full clean")
    mode.add_argument("--examples", dest="full", action="store_const", const=["examples"], help="the same as --full examples")
    mode.add_argument("--lint", action="store_true", help="lint only; builds the product to check its layers")
    mode.add_argument("--preset", metavar="NAME", help="all tests of one CMake preset: release, debug, asan, tsan, clang, fuzz or coverage")
    parser.add_argument("--only", metavar="PATTERN", help="only the tests with this name (with * and ?) or @LABEL")
    parser.add_argument("--plan", action="store_true", help="print the seed and the tests of each tier, and run nothing")
    options = parser.parse_args()
    for name in options.full or ():
        if name not in all_tiers:
            parser.error(f"there is no tier {name}; the tiers are {', '.join(all_tiers)}")
    if options.plan and (options.lint or options.preset):
        parser.error("--plan goes with --ci, with --full, or alone")
    return options


def choose_tiers(options: argparse.Namespace, all_tiers: Mapping[str, Tier], files: tree.Files) -> list[Tier]:
    if options.full is not None:
        return [all_tiers[name] for name in options.full or all_tiers]
    if not options.ci:
        return [all_tiers["quick"]]
    suite, changed = tree.choose_suite(all_tiers, files, tree.changed_paths())
    print(f"heavy suite: {suite.name}; suites with changed directories: {', '.join(each.name for each in changed) or 'none'}")
    return [all_tiers["quick"], all_tiers["ci"], suite]


def print_plan(session: Session, chosen: list[Tier]) -> None:
    for tier in chosen:
        print(f"\n{tier.name}: {tier.about}")
        for name, line in tier.commands.items():
            print(f"  {name}: {line}")
        for preset in tier.patterns:
            tests = session.selected(tier, preset)
            print(f"  {preset}: {' '.join(test.name for test in tests)}")


def run_whole_preset(session: Session, preset: str) -> None:
    """The presets tsan and fuzz are made for the tests of their tiers alone."""
    if preset in ("tsan", "fuzz"):
        for tier in session.tiers.values():
            if preset in tier.patterns:
                session.run_preset([tier], preset)
    else:
        everything = Tier("all", "", {preset: ["*", "!soak", "!@upgrade"]})
        session.tiers = {everything.name: everything}
        session.run_preset([everything], preset)


def run_as_root() -> int:
    """Runs this command again through sudo, and gives what it wrote back to the user."""
    kept = [f"{name}={value}" for name, value in os.environ.items() if name.startswith("SKEP_") or name == "CI"]
    print("These tests create namespaces, mounts and cgroups, so they run through sudo.")
    signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C stops the command, and the user still gets build/ back.
    try:
        status = subprocess.run(["sudo", "env", *kept, "tests/run.sh", *sys.argv[1:]], check=False).returncode
    except FileNotFoundError:
        sys.exit("tests/run.sh: run this as root, or install sudo")
    if os.path.exists("build"):
        subprocess.run(["sudo", "chown", "-hR", f"{os.getuid()}:{os.getgid()}", "build"], check=False)
    return status


def main() -> int:
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)
    all_tiers = tiers.load()
    options = parse_options(all_tiers)
    if os.geteuid() != 0 and not options.plan and (options.ci or options.full is not None or options.preset):
        return run_as_root()
    session = Session(all_tiers, retries=options.ci, only=options.only)
    if options.lint:
        if session.install(["--dev"]):
            session.command("lint", "tests/lint/lint.sh")
            if session.prepare("build the product", lambda: presets.build("release", PRODUCT_TARGETS, ())):
                session.command("layers", all_tiers["quick"].commands["layers"])
        return session.finish()

    files = tree.read()
    explores = options.full is not None or options.preset
    os.environ.setdefault("SKEP_NEW_SEED", str(secrets.randbits(32) if explores else tree.seed(files)))
    print(f"seed: SKEP_NEW_SEED={os.environ['SKEP_NEW_SEED']}")
    if options.preset:
        if session.install(["--dev"]):
            run_whole_preset(session, options.preset)
        return session.finish()

    chosen = choose_tiers(options, all_tiers, files)
    if options.plan:
        if not shutil.which("cmake"):
            sys.exit("tests/run.sh: --plan needs the build tools: run deploy/install-deps.sh --dev")
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # for `--plan | head`
        print_plan(session, chosen)
        return 0
    if os.getcwd().startswith("/tmp/") and chosen != [all_tiers["quick"]]:
        print("warning: the snapshot tests mount their own /tmp, and fail in a checkout below /tmp")
    if session.install(sorted({option for tier in chosen for option in tier.install})):
        for together in [chosen[:1], chosen[1:]] if options.ci else [[tier] for tier in chosen]:
            session.run_tiers(together)
    return session.finish()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("tests/run.sh: interrupted", file=sys.stderr)
        sys.exit(128 + signal.SIGINT)
