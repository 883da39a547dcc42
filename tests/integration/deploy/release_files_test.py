"""What a release is made of, without building one: the signed apt repository, and the version that a build is stamped with."""
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest

SOURCE = pathlib.Path(__file__).resolve().parents[3]


class Case(unittest.TestCase):
    def setUp(self):
        self.scratch = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environ = {"PATH": os.environ["PATH"], "HOME": str(self.scratch), "LC_ALL": "C"}

    def run_in(self, directory, *words, check=True):
        done = subprocess.run(words, cwd=directory, env=self.environ, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.assertEqual(done.returncode == 0, check, done.stdout)
        return done.stdout


class AptRepository(Case):
    def setUp(self):
        super().setUp()
        self.repository = self.scratch / "repository"
        self.key = self.scratch / ".local/state/skep/archive-key.asc"
        control = self.scratch / "package/DEBIAN/control"
        control.parent.mkdir(parents=True)
        control.parent.chmod(0o755)
        control.write_text("Package: skep\nVersion: 1+2\nArchitecture: all\nMaintainer: A test <root@localhost>\nDescription: empty\n")
        self.repository.mkdir()
        self.run_in(self.scratch, "dpkg-deb", "--build", "package", self.repository)
        self.publish()
        trusted = shutil.copy(self.repository / "skep-archive-keyring.asc", self.scratch)

        # An apt that knows only this repository, and none of the machine's files.
        for directory in "etc/apt/apt.conf.d", "etc/apt/preferences.d", "var/lib/apt/lists/partial", "var/cache/apt/archives/partial", "downloads":
            (self.scratch / directory).mkdir(parents=True)
        (self.scratch / "etc/apt/sources.list").write_text(f"deb [signed-by={trusted}] copy:{self.repository} ./\n")
        (self.scratch / "apt.conf").write_text(f'Dir "{self.scratch}"; Dir::State::status "/dev/null"; APT::Sandbox::User "root";\n')
        self.environ["APT_CONFIG"] = str(self.scratch / "apt.conf")

    def publish(self, *key, check=True):
        return self.run_in(self.scratch, SOURCE / "deploy/apt-repository.sh", self.repository, *key, check=check)

    def apt(self, *words, check=True):
        return self.run_in(self.scratch / "downloads", "apt-get", "--error-on=any" if words[0] == "update" else "-q", *words, check=check)

    def change(self, name, old, new):
        content = (self.repository / name).read_bytes()
        self.assertIn(old, content)
        (self.repository / name).write_bytes(content.replace(old, new))

    def test_apt_accepts_it_also_when_it_is_signed_again(self):
        self.assertNotIn("generated", self.publish())
        self.assertNotIn("W: ", self.apt("update"))
        self.apt("download", "skep=1+2")
        self.assertEqual(os.listdir(self.scratch / "downloads"), ["skep_1+2_all.deb"])

    def test_apt_refuses_a_changed_package(self):
        self.change("skep_1+2_all.deb", b"2.0\n", b"2.1\n")
        self.apt("update")
        self.assertIn("Hash Sum mismatch", self.apt("download", "skep", check=False))

    def test_apt_refuses_a_changed_index(self):
        self.change("Packages", b"Version: 1+2", b"Version: 1+3")
        self.assertIn("Hash Sum mismatch", self.apt("update", check=False))

    def test_apt_refuses_a_changed_release_file(self):
        self.change("InRelease", b"Label: Skep", b"Label: Skip")
        self.assertIn("is not signed", self.apt("update", check=False))

    def test_apt_refuses_another_key_and_accepts_the_given_one(self):
        first = self.key.rename(self.scratch / "first.asc")
        self.assertIn("generated", self.publish())
        self.assertIn("is not signed", self.apt("update", check=False))
        self.publish(first)
        self.apt("update")

    def test_the_secret_key_is_never_published(self):
        self.assertEqual(self.key.stat().st_mode & 0o777, 0o600)
        self.assertEqual(sorted(os.listdir(self.repository)), ["InRelease", "Packages", "skep-archive-keyring.asc", "skep_1+2_all.deb"])
        self.assertNotIn("PRIVATE", (self.repository / "skep-archive-keyring.asc").read_text())
        self.assertIn("would be published", self.publish(shutil.copy(self.key, self.repository), check=False))

    def test_only_the_signing_key_is_published(self):
        published = self.repository / "skep-archive-keyring.asc"
        other = published.read_text()
        self.key.unlink()
        self.publish()
        own = published.read_text()
        self.key.write_text(self.key.read_text() + other)
        self.publish()
        self.assertEqual(published.read_text(), own)

    def test_a_public_key_cannot_sign(self):
        self.assertIn("exactly one secret key", self.publish(self.scratch / "skep-archive-keyring.asc", check=False))


class Installer(Case):
    def test_a_release_of_another_architecture_is_refused(self):
        shutil.copy(SOURCE / "deploy/archive/install", self.scratch)
        (self.scratch / "RELEASE").write_text("Package: skep\nVersion: 1\nArchitecture: other\n")
        # With an unknown option, the script changes nothing even if it does not refuse the release.
        said = self.run_in(self.scratch, "sh", "install", "--unknown", check=False)
        self.assertIn(f"this release is for other, and this machine is {os.uname().machine}", said)


class BuildStamp(Case):
    def stamp(self):
        shutil.copytree(SOURCE / "deploy/cmake", self.scratch / "deploy/cmake", dirs_exist_ok=True)
        self.run_in(self.scratch, "cmake", "-D", f"STAMP={self.scratch}/stamp.c", "-P", "deploy/cmake/BuildStamp.cmake")
        return (self.scratch / "stamp.c").read_text().split('"')[1]

    def test_a_tree_without_git_has_no_commit(self):
        self.assertEqual(self.stamp(), "")

    def test_only_a_new_commit_rewrites_the_stamp(self):
        self.environ.update(GIT_COMMITTER_DATE="2026-01-31T15:28:30+01:00", TZ="Asia/Tokyo")
        commit = ["git", "-c", "user.name=test", "-c", "user.email=root@localhost", "commit", "--allow-empty", "--message", "empty"]
        self.run_in(self.scratch, "git", "init")
        self.run_in(self.scratch, *commit)
        first = self.stamp()
        self.assertEqual(first, "+20260131.142830." + self.run_in(self.scratch, "git", "rev-parse", "HEAD")[:8])
        os.utime(self.scratch / "stamp.c", (1, 1))
        self.stamp()
        self.assertEqual((self.scratch / "stamp.c").stat().st_mtime, 1)
        self.run_in(self.scratch, *commit)
        self.assertNotEqual(self.stamp(), first)
