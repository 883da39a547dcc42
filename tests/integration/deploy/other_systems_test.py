"""The scripts for systems other than Debian, with fakes of the system's programs. tests/clean/foreign.sh runs them on a whole system."""
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

DEPLOY = pathlib.Path(__file__).resolve().parents[3] / "deploy"
sys.path.insert(0, str(DEPLOY / "tree"))

import mirror  # noqa: E402

REFUSES = 'echo "unshare failed: Operation not permitted" >&2; exit 1'


class Checkout(unittest.TestCase):
    def setUp(self):
        scratch = tempfile.TemporaryDirectory(prefix="skep-other-")
        self.addCleanup(scratch.cleanup)
        self.root = pathlib.Path(scratch.name).resolve()
        for name in "quickstart.sh", "check-sandbox.sh", "host_system.sh", "debian_sources.sh", "install-deps.sh":
            self.write(f"deploy/{name}", (DEPLOY / name).read_text())
        self.write("tests/run.sh", (DEPLOY.parent / "tests/run.sh").read_text())
        self.write("os-release", 'ID=fedora\nVERSION_ID=42\n')
        self.fake("deploy/debian-tree.sh", 'echo "tree $*"')
        self.fake("bin/id", "echo 1000")
        self.fake("bin/sudo", 'AS_ROOT=1 exec "$@"')
        # The machine's own package manager must stay out of reach.
        for name in "bash cat cp dirname env getconf mkdir rm sed sort touch uname find grep stat tr".split():
            (self.root / "bin" / name).symlink_to(shutil.which(name))

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def fake(self, name, script):
        self.write(name, f"#!/bin/bash\n{script}\n")

    def run_script(self, *command, code=0):
        env = {"PATH": f"{self.root}/bin", "SKEP_PROC_SYS": f"{self.root}/sys", "SKEP_OS_RELEASE": f"{self.root}/os-release"}
        done = subprocess.run(command, cwd=self.root, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              check=False)
        self.assertEqual(done.returncode, code, done.stdout)
        return done.stdout

    def test_the_quickstart_stops_before_any_download_without_namespaces(self):
        self.fake("bin/unshare", REFUSES)
        said = self.run_script("deploy/quickstart.sh", code=1)
        self.assertRegex(said, r"(?s)Operation not permitted.*--privileged.*seccomp=unconfined")
        self.assertNotIn("== Packages", said)

    def test_each_architecture_has_its_oldest_kernel(self):
        self.fake("bin/unshare", "true")
        (self.root / "bin/uname").unlink()
        for machine, kernel, refusal in (("x86_64", "5.14.0", ""), ("x86_64", "5.13.9", "Linux 5.14"), ("aarch64", "5.19.0", ""),
                                         ("aarch64", "5.15.0", "Linux 5.19"), ("riscv64", "6.1.0", "x86-64 or arm64")):
            self.fake("bin/uname", f'[ "$1" = -m ] && echo {machine} || echo {kernel}')
            self.assertIn(refusal, self.run_script("deploy/check-sandbox.sh", code=1 if refusal else 0))

    def test_a_library_of_arm64_counts_and_one_of_32_bits_does_not(self):
        self.fake("bin/ldconfig", r'printf "\t%s => /lib\n" "libssl.so.3 (libc6,AArch64)" "libcurl.so.4 (libc6,hard-float)"')
        command = ["/bin/bash", "-c", '. deploy/host_system.sh; host_has "$1"', "-"]
        self.run_script(*command, "libssl.so.3")
        self.run_script(*command, "libcurl.so.4", code=1)

    def test_a_setting_that_forbids_namespaces_is_named(self):
        self.fake("bin/unshare", REFUSES)
        for name in "kernel/unprivileged_userns_clone", "user/max_user_namespaces":
            self.write(f"sys/{name}", "0\n")
            self.assertIn(f"sudo sysctl -w {name.replace('/', '.')}=1", self.run_script("deploy/check-sandbox.sh", code=1))

    def test_under_apparmor_a_profile_or_root_helps(self):
        self.fake("bin/unshare", f'[[ -n $AS_ROOT || (-e profile && $0 == {self.root}/build/release/bin/skep*) ]] || exit')
        self.write("sys/kernel/apparmor_restrict_unprivileged_userns", "1\n")
        self.assertIn(f'profile skep "{self.root}/build/release/bin/skep*"', self.run_script("deploy/check-sandbox.sh", code=1))
        self.run_script("deploy/check-sandbox.sh", "--sudo")
        self.write("profile", "")
        self.run_script("deploy/check-sandbox.sh")
        self.assertEqual(os.listdir(self.root / "build/release/bin"), [])

    def test_the_tests_and_their_packages_go_to_the_tree(self):
        self.assertEqual(self.run_script("tests/run.sh", "--plan", "--only", "a"), "tree tests/run.sh --plan --only a\n")
        for option in "--ci", "--full", "--platforms", "--search", "--lint", "--preset=asan":
            self.assertEqual(self.run_script("tests/run.sh", option), f"tree --root tests/run.sh {option}\n")
        self.assertEqual(self.run_script("deploy/install-deps.sh", "--dev"), "tree --root deploy/install-deps.sh --dev\n")

    def test_the_tests_start_with_the_python_that_was_just_installed(self):
        self.write("os-release", "ID=debian\nVERSION_ID=12\n")
        self.fake("bin/python3", "exit 1")
        self.fake("new/python3", '[ "$1" = -c ] || echo "new $*"')
        self.fake("deploy/install-deps.sh", "echo installing; mkdir -p cache/skep-toolchain; cp -r new cache/skep-toolchain/bin")
        command = ["env", f"SKEP_DEPS_CACHE={self.root}/cache", "tests/run.sh"]
        self.assertEqual(self.run_script(*command), "installing\nnew -B tests/runner/main.py\n")
        self.assertEqual(self.run_script(*command), "new -B tests/runner/main.py\n")

    def test_only_what_is_missing_is_installed(self):
        self.fake("bin/ldconfig", r'printf "\t%s (libc6,x86-64) => /lib\n" libssl.so.3 $(cat installed)')
        self.write("installed", "")
        self.fake("bin/dnf", 'echo "dnf $* as root: $AS_ROOT"; [ "$3" != "libcurl.so.4()(64bit)" ] || echo libcurl.so.4 >installed')
        command = ["/bin/bash", "-c", '. deploy/host_system.sh; host_install "$@"', "-", "libssl.so.3", "libcurl.so.4"]
        self.assertEqual(self.run_script(*command), "dnf -y install libcurl.so.4()(64bit) as root: 1\n")
        self.assertEqual(self.run_script(*command), "")
        self.assertIn("lacks libarchive.so.13, and dnf could not install it", self.run_script(*command, "libarchive.so.13", code=1))


class Mirror(unittest.TestCase):
    def test_an_unsigned_release_and_a_changed_file_are_refused(self):
        with tempfile.TemporaryDirectory() as scratch:
            suite = pathlib.Path(scratch, "dists/bookworm")
            suite.mkdir(parents=True)
            for name in "Release", "Release.gpg":
                (suite / name).write_text("[GNUPG:] GOODSIG F8D2585B8783D481\n")
            with self.assertRaisesRegex(mirror.MirrorError, "no valid signature"):
                mirror.unpack_base(f"file://{scratch}", pathlib.Path(scratch, "root"))
            with self.assertRaisesRegex(mirror.MirrorError, "checksum is wrong"):
                mirror.fetch(f"file://{suite}/Release", "0" * 64)
            self.assertEqual(os.listdir(scratch), ["dists"])

    def test_a_dependency_that_is_met_adds_no_package(self):
        index = {"a": {"Pre-Depends": "awk, b:any (>= 1.2)", "Depends": "perl | mawk"}, "mawk": {"Provides": "awk"}, "b": {"Depends": "c | d"}, "c": {}}
        self.assertEqual(mirror.with_dependencies(index, ["a", "mawk"]), ["a", "mawk", "b", "c"])


if __name__ == "__main__":
    unittest.main()
