"""The command line of tests/run.sh, which starts it in the root of the tree."""

import argparse
import io
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping

import presets
import record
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
    mode.add_argument("--ci", action="store_true", help="what CI runs: the tiers quick and ci, with the same seeds for every commit")
    mode.add_argument("--full", nargs="*", metavar="TIER", help="every tier, or the named tiers, with new random inputs")
    mode.add_argument("--clean", dest="full", action="store_const", const=["clean"], help="the same as --full clean")
    mode.add_argument("--examples", dest="full", action="store_const", const=["examples"], help="the same as --full examples")
    mode.add_argument("--lint", action="store_true", help="lint only; builds the product to check its layers")
    mode.add_argument("--preset", metavar="NAME", help="all tests of one CMake preset: release, debug, asan, tsan, clang, fuzz or coverage")
    parser.add_argument("--only", metavar="PATTERN", help="only the tests with this name (with * and ?) or @LABEL")
    parser.add_argument("--again", action="store_true", help="start over; without this option, a run leaves out what has passed on this tree")
    parser.add_argument("--plan", action="store_true",
                        help="run nothing; print the tests, and the heavy suites that the changes since SKEP_BASE (default: origin/main) touch")
    options = parser.parse_args()
    for name in options.full or ():
        if name not in all_tiers:
            parser.error(f"there is no tier {name}; the tiers are {', '.join(all_tiers)}")
    if options.plan and (options.lint or options.preset):
        parser.error("--plan goes with --ci, with --full, or alone")
    return options


def choose_tiers(options: argparse.Namespace, all_tiers: Mapping[str, Tier]) -> list[Tier]:
    if options.full is not None:
        return [all_tiers[name] for name in dict.fromkeys(options.full or all_tiers)]
    if options.ci:
        return [all_tiers["quick"], all_tiers["ci"]]
    return [all_tiers["quick"]]


def choose_seed(options: argparse.Namespace, source: tree.Tree) -> str:
    if given := os.environ.get("SKEP_NEW_SEED"):
        return given
    if options.full is not None or options.preset:
        return str(record.random_seed(source, options.again))
    return record.FIXED_SEED


def suggest_suites(all_tiers: Mapping[str, Tier]) -> str:
    changes = tree.changes()
    if changes is None:
        return "To see the heavy suites that your changes touch, set SKEP_BASE to the commit before them."
    base, paths = changes
    suites = tiers.touched_suites(all_tiers, paths)
    if not suites:
        return f"The changes since {base} touch no heavy suite. SKEP_BASE sets another base."
    return f"The changes since {base} touch these heavy suites: tests/run.sh --full {' '.join(suites)}"


def print_plan(options: argparse.Namespace, all_tiers: Mapping[str, Tier]) -> None:
    print(suggest_suites(all_tiers))
    if not shutil.which("cmake"):
        sys.exit("tests/run.sh: --plan needs the build tools: run deploy/install-deps.sh --dev")
    for tier in choose_tiers(options, all_tiers):
        print(f"\n{tier.name}: {tier.about}")
        for name, line in tier.commands.items():
            print(f"  {name}: {line}")
        for preset in tier.patterns:
            tests = tiers.members(all_tiers, tier, preset, presets.tests_of(preset), options.only)
            print(f"  {preset}: {' '.join(test.name for test in tests)}")


def run_lint(session: Session) -> None:
    if not session.reuse_pass("ci: lint"):
        session.command("ci: lint", session.tiers["ci"].commands["lint"])
    if session.reuse_pass("quick: layers"):
        return
    if session.prepare("build the product", lambda: presets.build("release", PRODUCT_TARGETS, ())):
        session.command("quick: layers", session.tiers["quick"].commands["layers"])


def run_whole_preset(session: Session, preset: str) -> None:
    """The presets tsan and fuzz are made for the tests of their tiers alone."""
    if preset in ("tsan", "fuzz"):
        for tier in session.tiers.values():
            if preset in tier.patterns:
                session.run_preset(tier, preset)
    else:
        everything = Tier("all", "", {preset: ["*", "!soak", "!@upgrade"]})
        session.tiers = {everything.name: everything}
        session.run_preset(everything, preset)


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
    if options.plan:
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # for `--plan | head`
        print_plan(options, all_tiers)
        return 0
    if os.geteuid() != 0 and (options.ci or options.full is not None or options.preset):
        return run_as_root()

    source = tree.Tree()
    os.environ["SKEP_NEW_SEED"] = choose_seed(options, source)
    session = Session(all_tiers, record.Record(source, options.again), retries=options.ci, only=options.only)
    if options.lint:
        if session.install(["--dev"]):
            run_lint(session)
        return session.finish()

    print(f"seed: SKEP_NEW_SEED={os.environ['SKEP_NEW_SEED']}")
    if options.preset:
        if session.install(["--dev"]):
            run_whole_preset(session, options.preset)
        return session.finish()

    chosen = choose_tiers(options, all_tiers)
    if os.getcwd().startswith("/tmp/") and chosen != [all_tiers["quick"]]:
        print("warning: the snapshot tests mount their own /tmp, and fail in a checkout below /tmp")
    if session.install(sorted({option for tier in chosen for option in tier.install})):
        for tier in chosen:
            session.run_tier(tier)
    return session.finish()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("tests/run.sh: interrupted. To continue, repeat the command (without --again).", file=sys.stderr)
        sys.exit(128 + signal.SIGINT)
