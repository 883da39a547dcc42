"""The command line of tests/run.sh, which starts it in the root of the tree."""

import argparse
import io
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence

import presets
import record
import tiers
import tree
from session import Session
from tiers import Selection, Tier

DESCRIPTION = "Installs the packages that the tests need, builds, and runs tests. Without options: the tier quick, in less than ten minutes."
PRODUCT_TARGETS = [f"{name}/all" for name in ("agent", "cli", "common", "proto", "scheduler", "simulations")]
FIXED_SEED = "1"


def parse_shard(text: str) -> tuple[int, int]:
    match = re.fullmatch(r"(\d+)/(\d+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise argparse.ArgumentTypeError(f"{text} is not K/N with K from 1 to N")
    return int(match[1]), int(match[2])


def parse_options(all_tiers: Mapping[str, Tier]) -> argparse.Namespace:
    parts = [name for name, tier in all_tiers.items() if tier.is_part]
    listing = "".join(f"  {name:10}{all_tiers[name].about}\n" for name in parts)
    parser = argparse.ArgumentParser(prog="tests/run.sh", description=DESCRIPTION, epilog=f"parts of the tier platforms (tests/tiers.toml):\n{listing}",
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--ci", action="store_true", help="what CI runs: the tiers quick and ci")
    mode.add_argument("--full", action="store_true", help="the verdict on a tree: the tiers quick, ci and full")
    mode.add_argument("--platforms", nargs="*", metavar="PART", help="each part of the tier platforms, or the named parts")
    mode.add_argument("--search", action="store_true", help="look for faults with new seeds and libFuzzer; gives no verdict")
    mode.add_argument("--lint", action="store_true", help="lint only; builds the product to check its layers")
    mode.add_argument("--preset", metavar="NAME", help="all tests of one CMake preset: release, debug, asan, tsan, clang, fuzz or coverage")
    parser.add_argument("--only", nargs="+", action="extend", default=[], metavar="PATTERN",
                        help="only the tests with one of these names (with * and ?) or @LABELs, as in --full --only e2e_guides")
    parser.add_argument("--shard", type=parse_shard, default=(1, 1), metavar="K/N",
                        help=f"only the Kth of N shares; to merge the results, copy the files of each {record.DIRECTORY} into one")
    parser.add_argument("--again", action="store_true", help="repeat what has passed; without this option, a run leaves that out")
    parser.add_argument("--plan", action="store_true", help="run nothing; print the tests")
    options = parser.parse_args()
    for name in options.platforms or ():
        if name not in parts:
            parser.error(f"there is no part {name}; the parts are {', '.join(parts)}")
    if options.plan and (options.lint or options.preset):
        parser.error("--plan does not go with --lint or --preset")
    return options


def choose_tiers(options: argparse.Namespace, all_tiers: Mapping[str, Tier]) -> list[Tier]:
    if options.platforms is not None:
        names = options.platforms or [name for name, tier in all_tiers.items() if tier.is_part]
    elif options.search:
        names = ["search"]
    elif options.full:
        names = ["quick", "ci", "full"]
    else:
        names = ["quick", "ci"] if options.ci else ["quick"]
    return [all_tiers[name] for name in dict.fromkeys(names)]


def print_plan(all_tiers: Mapping[str, Tier], chosen: Sequence[Tier], selection: Selection) -> None:
    if not shutil.which("cmake"):
        sys.exit("tests/run.sh: --plan needs the build tools: run deploy/install-deps.sh --dev")
    for tier in chosen:
        print(f"{tier.name}: {tier.about}")
        for name, line in tier.commands.items():
            if selection.has_command(f"{tier.name}: {name}"):
                print(f"  {name}: {line}")
        for preset in tier.patterns:
            tests = tiers.members(all_tiers, tier, preset, presets.tests_of(preset))
            print(f"  {preset}: {' '.join(test.name for test in tests if selection.has_test(test))}")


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
        everything = Tier("all", "", {preset: ["*", "!soak", "!@upgrade", "!sim_*new_seeds"]})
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
    all_tiers, pages = tiers.load()
    options = parse_options(all_tiers)
    chosen = choose_tiers(options, all_tiers)
    selection = Selection(options.only, *options.shard)
    if options.plan:
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # for `--plan | head`
        print_plan(all_tiers, chosen, selection)
        return 0
    if options.preset or chosen != [all_tiers["quick"]]:
        if os.geteuid() != 0:
            return run_as_root()
        if os.getcwd().startswith("/tmp/"):
            print("warning: the snapshot tests mount their own /tmp, and fail in a checkout below /tmp")

    seed = os.environ.get("SKEP_NEW_SEED") or (str(secrets.randbits(32)) if options.search else FIXED_SEED)
    os.environ["SKEP_NEW_SEED"] = seed
    print(f"seed: SKEP_NEW_SEED={seed}")
    passes = record.Record(tree.Tree(), pages, again=options.again or options.search)
    session = Session(all_tiers, passes, retries=options.ci, selection=selection)
    if options.lint:
        if session.install(["--dev"]):
            run_lint(session)
    elif options.preset:
        if session.install(["--dev"]):
            run_whole_preset(session, options.preset)
    elif options.platforms is not None:
        for part in chosen:
            session.run_part(part)
    elif session.install(sorted({option for tier in chosen for option in tier.install})):
        for tier in chosen:
            session.run_tier(tier)
    return session.finish_search(seed) if options.search else session.finish()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("tests/run.sh: interrupted. To continue, repeat the command (without --again).", file=sys.stderr)
        sys.exit(128 + signal.SIGINT)
