"""Functions on a small image that both namespaces share, and the work on writable roots."""

import collections
import json
import pathlib

from app import insist, skep
from buildah import busybox_files
from debian_images import write_image
from interruptions import DISK_ERROR, REQUEST_SECONDS, Interrupted
from record import expect

BASE = "tiny"
RESOURCES = {"cpu": "50m", "memory": "128Mi"}
CALLS_PER_PIECE = 3


def import_base(cluster):
    files = {**busybox_files(), "etc/journal": "base\n", "srv/base": "base\n"}
    insist(cluster, "image", "import", BASE, write_image(f"{cluster.folder}/base", None, files))


class Shell:
    """A function that runs its input as a shell script. Its instances stop between two pieces."""

    def __init__(self, app, function, **settings):
        self.app, self.name = app, app.name(function)
        self.function = app.function(function, output="bytes")
        self.folder = pathlib.Path(app.cluster.folder, "code", self.name)
        self.folder.mkdir(parents=True)
        manifest = {"name": self.name, "image": BASE, "command": ["sh", "-e"],
                    "resources": RESOURCES, "scaling": {"max": 2, "idle": "2s"}, **settings}
        (self.folder / "skep.yaml").write_text(json.dumps(manifest, indent=1))

    def install(self):
        insist(self.app.cluster, "deploy", self.folder, "--no-trial")

    def lines(self, script):
        return self.function.call(script.encode(), timeout=REQUEST_SECONDS).decode().splitlines()


class WritableRoot(Shell):
    """The changes are on a scratch disk. Those of built functions and sandboxes are in memory."""

    def __init__(self, app):
        super().__init__(app, "root", root="writable", resources={**RESOURCES, "disk": "64Mi"})
        self._written = collections.defaultdict(set)  # the acknowledged lines of each instance

    def piece(self, text):
        for number in range(CALLS_PER_PIECE):
            self._append(f"{text}-{number} of {self.app.namespace}")

    def _append(self, text):
        """An instance must see the image's file with all its own changes, and with no others."""
        try:
            instance, owner, first, *added = self.lines(
                f'echo "$SKEP_INSTANCE {text}" >>/etc/journal; chown app /etc/journal\n'
                "echo ${SKEP_INSTANCE:?}; stat -c %U /etc/journal; cat /etc/journal")
        except skep.Failed as error:
            if DISK_ERROR.search(str(error)):
                raise Interrupted("disk error") from None
            raise
        self._written[instance].add(f"{instance} {text}")
        expect((owner, first), ("app", "base"), "the owner and the first line")
        expect(self._written[instance] - set(added), set(), "lost changes")
        expect({line.split()[0] for line in added}, {instance}, "the instances that wrote the root")
