"""deploy/install-deps.sh keeps its unpacked packages current. It runs in a scratch directory, with fakes of apt, dpkg and sudo."""
import os
import pathlib
import re
import subprocess
import tempfile
import unittest

SCRIPT = pathlib.Path(__file__).resolve().parents[3] / "deploy/install-deps.sh"
PIN = re.search(r"^sha256=(.*)", SCRIPT.with_name("fetch-libraft.sh").read_text(), re.M)[1]
LIBRAFT = "raft_0.15.0.orig.tar.gz"
# What the tools say of their versions: the oldest that build Skep, and the newest that do not.
CURRENT = {"gcc": "16.1.0", "cmake": "cmake version 4.4.0", "python3": "Python 3.15.0", "node": "v26.0.0"}
OLD = {"gcc": "15.2.0", "cmake": "cmake version 4.3.9", "python3": "Python 3.14.8", "node": "v25.9.0"}

# $FAKE/known/PACKAGE is the version in the machine's lists, $FAKE/bookworm/PACKAGE the version in lists of the script's own.
# A package is a text file with its name and version. Whatever needs root or the network is written to $FAKE/calls.
FAKES = {
    "id": 'cat "$FAKE/uid"',
    "uname": 'cat "$FAKE/machine"',
    "sudo": 'echo "sudo $*" >>"$FAKE/calls"; exec "$@"',
    "depmod": 'test -d "$2/lib/modules/$3"',
    "micromamba": """
        [ "$1" != --version ] || exec echo 2.0.0
        echo "micromamba $*" >>"$FAKE/calls"
        [ ! -e "$FAKE/no-conda" ] && mkdir -p "$5"/{bin,targets/{x86_64,sbsa}-linux/include} && cd "$5" || exit
        target=$(uname -m)-conda-linux-gnu
        mkdir -p "lib/gcc/$target/16" "$target/sysroot" && touch "lib/gcc/$target/16"/{libgcc.a,specs}
        for name in "$target-gcc" cmake python3 node; do
            install /dev/stdin "bin/$name" <<<$'#!/bin/sh\\necho "99.0 $*"'
        done
        printf conda | tee bin/{rclone,osv-scanner,ptxas} targets/{x86_64,sbsa}-linux/include/{cuda,nvml}.h libcuda.so.{575,595}.1 >/dev/null
        """,
    **{tool: f'cat "$FAKE/has/{tool}"' for tool in CURRENT},
    "pip3": 'echo "pip3 $*" >>"$FAKE/calls"; [ ! -e "$FAKE/offline" ] && touch "${!#}/uv.whl"',
    "sha256sum": f'grep -qx pinned && echo "{PIN}  -"',
    "apt-cache": """
        [[ $* == *Dir::State::Lists* ]] && lists=bookworm || lists=known
        version=$(cat "$FAKE/$lists/${!#}" 2>/dev/null) || exit 0
        [ "$1" = depends ] && echo "  Depends: linux-image-$version" || echo "  Candidate: $version"
        """,
    "apt-get": """
        [ "$*" != 'indextargets --format $(REPO_URI) Created-By: Packages Label: Debian' ] || { echo "file:$FAKE/mirror/"; exit; }
        [ "$1" != indextargets ] || { echo "file:/mirror trixie main /dev/null:1"; exit; }
        echo "apt-get $*" >>"$FAKE/calls"
        [ ! -e "$FAKE/offline" ] || exit 100
        [[ $* == *Dir::State::Lists* ]] && lists=bookworm || lists=known
        while [ $# -gt 0 ] && [ "$1" != download ]; do shift; done
        for package in "${@:2}"; do
            echo "$package $(cat "$FAKE/$lists/$package" 2>/dev/null)" >"${package}_any.deb"
        done
        """,
    "dpkg-deb": """
        read -r package version <"$2"
        grep -qx VERSION_ID=13 "$FAKE/os-release" && lib=usr/lib || lib=lib
        [ -n "$version" ] || mkdir -p "$3/$lib/modules/${package#linux-image-}"
        printf %s "$version" >"$3/$package"
        [ "$package" != libcuda1 ] || install -D "$2" "$3/usr/lib/libcuda.so.$version"
        touch -d 2001-01-01 "$3/$package"
        """,
}
UNPACKED = {"node-llhttp": "skep-llhttp", "linux-image-amd64": "skep-kernel", "prometheus": "skep-prometheus", "promtool": "skep-prometheus",
            "nginx": "skep-proxies", "haproxy": "skep-proxies"}


class InstallDeps(unittest.TestCase):
    def setUp(self):
        scratch = tempfile.TemporaryDirectory(prefix="skep-deps-")
        self.addCleanup(scratch.cleanup)
        self.root = pathlib.Path(scratch.name)
        for name in ("bin", "cache", "known", "bookworm", "has"):
            (self.root / name).mkdir()
        for name, text in FAKES.items():
            (self.root / "bin" / name).write_text(f"#!/bin/bash\n{text}\n")
            (self.root / "bin" / name).chmod(0o755)
        for tool, version in CURRENT.items():
            self.write(f"has/{tool}", version)
        self.write("uid", "1000")
        self.write("machine", "x86_64")
        self.write("os-release", "ID=debian\nVERSION_ID=12\n")
        self.mirrored = self.root / "mirror/pool/main/r/raft" / LIBRAFT
        self.mirrored.parent.mkdir(parents=True)
        self.mirrored.write_text("pinned")
        self.write("bookworm/libcuda1", "535.1")
        for package in UNPACKED:
            self.write(f"known/{package}", "1")

    def write(self, name, text):
        (self.root / name).write_text(text)

    def install(self, *options, code=0, source=""):
        self.write("calls", "")
        env = {**os.environ, "PATH": f"{self.root}/bin:{os.environ['PATH']}", "FAKE": str(self.root), "SKEP_LIBRAFT_SOURCE": source,
               "SKEP_DEPS_CACHE": str(self.root / "cache"), "SKEP_OS_RELEASE": str(self.root / "os-release"),
               "BASH_FUNC_dpkg-query%%": "() { printf installed; }"}  # A function, since it runs once for each package.
        done = subprocess.run([SCRIPT, *options], env=env, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, code, done.stderr)
        self.calls = (self.root / "calls").read_text()
        self.said = done.stdout
        return done.stderr

    def file(self, package):
        return self.root / "cache" / UNPACKED[package] / package

    def test_a_second_run_needs_neither_root_nor_the_network(self):
        for release, unpacked in ((12, "node-llhttp"), (13, "prometheus promtool")):
            self.write("os-release", f"ID=debian\nVERSION_ID={release}\n")
            self.assertEqual(self.install("--dev"), "")
            self.assertIn(f"download {unpacked}", self.calls)
            self.assertEqual(self.install("--dev"), "")
            self.assertEqual(self.calls, "")
        self.assertEqual(self.file("promtool").read_text(), "1")
        self.assertCountEqual(os.listdir(self.root / "cache"),
                              {*UNPACKED.values(), "skep-rclone", "skep-osv-scanner", "skep-cuda", "skep-wheels", "skep-python-tools", "skep-libraft"})

    def test_another_version_replaces_only_its_own_directory(self):
        self.install("--dev")
        for package in ("node-llhttp", "linux-image-amd64", "prometheus"):
            self.write(f"known/{package}", "2")
            self.install("--dev")
            self.assertEqual([name for name in UNPACKED if f"download {name}" in self.calls], [package])
            self.assertEqual(self.file(package).read_text(), "2")
        self.assertEqual(os.listdir(self.root / "cache/skep-kernel/lib/modules"), ["2"])

    def test_the_modules_of_debian_13_are_moved_out_of_usr(self):
        self.write("os-release", "ID=debian\nVERSION_ID=13\n")
        self.install("--dev")
        self.assertEqual(os.listdir(self.root / "cache/skep-kernel/lib/modules"), ["1"])

    def test_an_arm64_machine_gets_its_own_kernel_wheels_and_conda_packages(self):
        self.write("machine", "aarch64")
        self.write("known/linux-image-arm64", "1")
        self.assertEqual(self.install("--dev"), "")
        for words in "download linux-image-arm64", "--platform manylinux2014_aarch64", "cuda-cudart-dev_linux-aarch64", "APT::Architecture=arm64":
            self.assertIn(words, self.calls)
        self.assertNotRegex(self.calls, "x86|amd64|linux-64")

    def toolchain(self):
        """The tools that conda-forge has supplied completely."""
        return [tool for tool in CURRENT if (self.root / "cache/skep-toolchain/bin" / tool).exists()]

    def test_only_a_tool_that_is_too_old_comes_from_conda_forge_and_only_once(self):
        self.install("--dev")
        self.assertNotIn("PATH lacks", self.said)
        for count, (tool, version) in enumerate(OLD.items(), 1):
            self.write(f"has/{tool}", version)
            self.assertEqual(self.install("--dev"), "")
            self.assertRegex(self.said, rf"PATH lacks {tool} [\d.]+; installing from conda-forge")
            self.assertEqual(len(re.findall("--override-channels .* -c conda-forge", self.calls)), 1)
            self.assertEqual(self.toolchain(), list(OLD)[:count])
        self.install("--dev")
        self.assertEqual(self.calls, "")

    def test_running_needs_no_tool_and_building_needs_no_node(self):
        for tool in CURRENT:
            (self.root / "has" / tool).unlink()
        self.install("--run")
        self.assertEqual(self.toolchain(), [])
        self.install()
        self.assertEqual(self.toolchain(), ["gcc", "cmake", "python3"])

    def test_conda_forges_gcc_uses_debians_libraries_on_both_architectures(self):
        self.write("has/gcc", OLD["gcc"])
        toolchain = self.root / "cache/skep-toolchain"
        for machine, platform in ("x86_64", "linux-64"), ("aarch64", "linux-aarch64"):
            self.write("machine", machine)
            self.install()
            self.assertIn(f"gcc_impl_{platform}=16", self.calls)
            self.assertEqual(subprocess.check_output([toolchain / "bin/cc", "a.c"], text=True), "99.0 --sysroot=/ a.c\n")
            self.assertIn(f"-rpath,{toolchain}/gcc/lib", subprocess.check_output([toolchain / "bin/gcc", "-fsanitize=address"], text=True))
            self.assertEqual(list(toolchain.rglob("specs")), [])
            (toolchain / "bin/gcc").unlink()  # as after an interruption

    def test_a_failed_download_of_a_tool_is_an_error_and_is_tried_again(self):
        self.write("has/cmake", OLD["cmake"])
        self.write("no-conda", "")
        self.assertIn("put cmake 4.4 or later on PATH", self.install(code=1))
        self.assertEqual(self.toolchain(), [])
        (self.root / "no-conda").unlink()
        self.install()
        self.assertEqual(self.toolchain(), ["cmake"])

    def test_another_architecture_is_refused(self):
        self.write("machine", "riscv64")
        self.assertIn("x86-64 and arm64, and this machine is riscv64", self.install(code=1))
        self.assertEqual(self.calls, "")

    def test_a_failed_download_of_rclone_is_only_a_warning(self):
        program = self.root / "cache/skep-rclone/usr/bin/rclone"
        self.write("no-conda", "")
        self.assertIn("the S3 test is skipped", self.install("--dev"))
        self.assertFalse(program.exists())
        (self.root / "no-conda").unlink()
        self.install("--dev")
        self.assertEqual(program.read_text(), "conda")
        self.assertIn("sudo install", self.calls)

    def test_a_missing_libcuda_is_only_a_warning_and_is_tried_again(self):
        (self.root / "bookworm/libcuda1").unlink()
        self.write("no-conda", "")
        warnings = self.install("--dev")
        self.write("bookworm/libcuda1", "535.1")
        (self.root / "no-conda").unlink()
        self.install("--dev")
        for version in (535, 575, 595):
            self.assertIn(f"the libcuda {version} test is skipped", warnings)
            self.assertEqual((self.root / f"cache/skep-cuda/{version}/libcuda.so.1").stat().st_mode & 0o777, 0o644)
        self.assertEqual(sorted(os.listdir(self.root / "cache/skep-cuda/toolkit/include")), ["cuda.h", "nvml.h"])

    def test_a_failed_installation_of_moto_is_repeated(self):
        marker = self.root / "cache/skep-moto/complete"
        self.write("no-conda", "")
        self.assertIn("the EC2 test is skipped", self.install("--ec2"))
        self.assertFalse(marker.exists())
        (self.root / "no-conda").unlink()
        self.install("--ec2")
        self.assertTrue(marker.exists())

    def test_new_sources_are_not_older_than_an_earlier_build(self):
        self.install()
        self.write("object", "")
        self.write("known/node-llhttp", "2")
        self.install()
        self.assertGreaterEqual(self.file("node-llhttp").stat().st_mtime_ns, (self.root / "object").stat().st_mtime_ns)

    def test_a_copy_of_an_unknown_version_is_replaced(self):
        (self.root / "cache/skep-llhttp").mkdir()
        self.install()
        self.assertEqual(self.file("node-llhttp").read_text(), "1")

    def test_without_apt_lists_the_copy_stays(self):
        self.install()
        (self.root / "known/node-llhttp").unlink()
        self.assertEqual(self.install(), "")
        self.assertEqual(self.calls, "")

    def test_a_failed_download_is_an_error_only_without_an_old_copy(self):
        self.install()
        self.write("known/node-llhttp", "2")
        self.write("offline", "")
        self.assertRegex(self.install(), "warning: could not update .*skep-llhttp to node-llhttp=2")
        self.assertEqual(self.file("node-llhttp").read_text(), "1")
        self.assertIn("could not unpack linux-image-amd64", self.install("--dev", code=1))
        self.assertFalse((self.root / "cache/skep-kernel").exists())

    def test_only_the_pinned_source_of_libraft_is_kept(self):
        kept = self.root / "cache/skep-libraft" / LIBRAFT
        self.mirrored.write_text("changed")
        self.assertIn("wrong checksum", self.install())
        self.assertIn(f"its SHA-256 must be {PIN}", self.install(source=str(self.mirrored)))
        self.assertFalse(kept.exists())
        self.mirrored.write_text("pinned")
        self.assertEqual(self.install(), "")
        kept.write_text("damaged")
        self.assertEqual(self.install(), "")
        self.assertEqual(kept.read_text(), "pinned")

    def test_a_path_or_url_supplies_libraft_once_the_mirrors_lack_it(self):
        kept = self.root / "cache/skep-libraft" / LIBRAFT
        own = self.mirrored.rename(self.root / "own.tar.gz")
        self.assertIn("set SKEP_LIBRAFT_SOURCE", self.install())
        for source in str(own), f"file:{own}":
            self.assertEqual(self.install(source=source), "")
            self.assertEqual(kept.read_text(), "pinned")
            kept.unlink()


if __name__ == "__main__":
    unittest.main()
