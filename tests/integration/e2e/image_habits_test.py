"""What images do under Docker either works here, or fails with an error that names the cure."""

import pathlib
import subprocess
import tempfile

from architecture import LIBC, LOADER
from buildah import busybox_files
from cluster import ClusterCase
from debian_images import write_image
from projects import write_files

SECONDS = 280
TOOL = r"""
#include <ifaddrs.h>
#include <linux/capability.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

/* Does what setcap, rpm and tar do. Other attributes must stay refused. */
static int capabilities_set(const char *path)
{
    const char *name = "security.capability";
    const struct vfs_cap_data value = {.magic_etc = VFS_CAP_REVISION_2};
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct own[2] = {{.effective = 1U << CAP_SETFCAP, .permitted = 1U << CAP_SETFCAP}};
    const int fd = fileno(fopen(path, "r"));
    return syscall(SYS_capset, &header, own) || setxattr(path, name, &value, sizeof value, 0) || lsetxattr(path, name, &value, sizeof value, 0) ||
           fsetxattr(fd, name, &value, sizeof value, 0) || fgetxattr(fd, name, NULL, 0) >= 0 || fremovexattr(fd, name) ||
           !setxattr(path, "trusted.overlay.opaque", "y", 1, 0);
}

int main(int argc, char **argv)
{
    struct ifaddrs *all;
    const int failed = strcmp(argv[1], "setcap") == 0 ? capabilities_set(argv[2]) : getifaddrs(&all);
    puts(failed ? "refused" : "done");
    return 0;
}
"""


class Habits(ClusterCase):
    AGENTS = 1
    GVISOR = True

    @classmethod
    def prepare(cls) -> None:
        cls.top = pathlib.Path(cls.cluster.folder)
        cls.cluster.environ["XDG_CACHE_HOME"] = str(cls.top / "cache")
        cls.cluster.skep("setting", "set", "builder.disk", "256Mi")
        cls.cluster.skep("image", "import", "base", write_image(cls.top / "base", None, busybox_files()))

    def project(self, name: str, dockerfile: str, manifest: str) -> pathlib.Path:
        folder = pathlib.Path(tempfile.mkdtemp(dir=self.top))
        write_files(folder, {"Dockerfile": f"FROM base\n{dockerfile}\n", "skep.yaml": f"name: {name}\nimage: ./Dockerfile\n{manifest}\n"})
        return folder

    def with_tool(self, folder: pathlib.Path) -> pathlib.Path:
        """Adds the program TOOL with its C library, which COPY root / installs."""
        (folder / "root/opt").mkdir(parents=True)
        link = f"-Wl,--dynamic-linker=/opt/{pathlib.Path(LOADER).name},-rpath=/opt"
        subprocess.run(["gcc", "-x", "c", link, "-o", folder / "root/opt/tool", "-"], input=TOOL.encode(), check=True)
        subprocess.run(["cp", LOADER, LIBC, folder / "root/opt"], check=True)
        return folder

    def output(self, name: str, folder: pathlib.Path) -> list[str]:
        self.cluster.skep("deploy", folder, timeout=SECONDS)
        return self.cluster.call(name).decode().split()

    def test_an_image_lists_its_interfaces_unless_the_manifest_forbids_it(self) -> None:
        for more, expected in ("", "done"), ("network: {interfaces: no}", "refused"):
            folder = self.with_tool(self.project("lister", "COPY root /", f"command: [/opt/tool, list]\n{more}"))
            self.assertEqual(self.output("lister", folder), [expected])

    def test_only_a_step_sets_a_file_capability_and_without_effect(self) -> None:
        for isolation in "cell", "gvisor":
            manifest = f"isolation: {isolation}\ncommand: [sh, -c, 'cat /result; /opt/tool setcap /result']"
            folder = self.project(isolation, f"COPY root /\nRUN /opt/tool setcap /opt/tool >/result # {isolation}", manifest)
            self.assertEqual(self.output(isolation, self.with_tool(folder)), ["done", "refused"])

    def test_the_longest_variable_arrives_and_a_longer_one_is_refused(self) -> None:
        most = 4096 - len("LONG=")
        manifest = "command: [sh, -c, 'cat /result; echo ${#LONG}']"
        folder = self.project("long", f"ENV LONG={'x' * most}\nRUN echo ${{#LONG}} >/result", manifest)
        self.assertEqual(self.output("long", folder), [str(most)] * 2)
        self.assertEqual(self.cluster.skep("exec", "long", "--", "sh", "-c", "echo ${#LONG}", input=b"").stdout, b"%d\n" % most)
        refused = self.cluster.skep("deploy", self.project("long", f"ENV LONG={'x' * (most + 1)}", manifest), check=False)
        self.assertIn(b'"LONG" has 4097 bytes, at most 4096', refused.stderr)
        refused = self.cluster.skep("deploy", self.project("long", f"ENV LONG={'x' * (128 << 10)}", manifest), check=False)
        self.assertIn(b"Dockerfile:2: LONG has more than 131071 bytes", refused.stderr)

    def test_sudo_and_an_init_fail_with_the_cure(self) -> None:
        sudo = """echo 'sudo: The "no new privileges" flag is set, which prevents sudo from running as root.' >&2; exit 1"""
        init = "echo 's6-overlay-suexec: fatal: can only run as pid 1' >&2; exit 100"
        for line, cure in (f"RUN {sudo}", "put USER root before this step"), (f"CMD {sudo}", "Skep refuses sudo"), (f"CMD {init}", "without its init"):
            with self.subTest(line):
                failed = self.cluster.skep("deploy", self.project("failing", line, "web: {}"), check=False, timeout=SECONDS)
                self.assertIn(cure, failed.stderr.decode())
