"""Images with the habits of the common public ones run unchanged, in a cell and under gVisor."""

import json
import os
import re
import shutil
import tarfile
from collections.abc import Iterator

from cluster import ClusterCase, wait_for
from debian_images import PATH, Entry, Files, debian_root, directory, script, symlink, write_image
from web_apps import Site

ISOLATIONS = ("cell", "gvisor")
# Large files that no test needs.
UNUSED = re.compile(r"/usr/share/(doc|man|locale|i18n|perl)/|/var/(cache|lib/(apt|dpkg|postgresql))/.|/bitcode/|/lib(LLVM|z3|perl)|/perl/|/gconv/|/runsc|-shim")

NGINX: Files = {
    "var/log/nginx/access.log": symlink("/dev/stdout"),
    "var/log/nginx/error.log": symlink("/dev/stderr"),
    "etc/nginx/sites-enabled/.wh.default": "",
    "etc/nginx/templates/site.conf": "server { listen 80; client_body_in_file_only clean;\n"
                                     "  location / { return 200 '${GREETING}'; } location /upload { proxy_pass http://localhost/; } }\n",
    "entrypoint.sh": script('envsubst </etc/nginx/templates/site.conf >/etc/nginx/conf.d/site.conf\nexec "$@"'),
}
FLASK = """
import flask, os, sqlite3
app = flask.Flask(__name__)
sqlite3.connect("site.db").execute("create table visits (n)")
@app.get("/")
def index():
    return [os.getuid(), os.path.abspath("site.db")]
"""
# It obeys PORT, although its image exposes another port.
AT_HOME = """
import flask, getpass, os, pathlib
app, cache = flask.Flask(__name__), pathlib.Path.home() / ".cache"
(cache / "copy").write_text((cache / "model").read_text())
with open("/dev/stdout", "w") as out:
    print("loaded", file=out)
@app.get("/")
def index():
    return [getpass.getuser(), os.getgroups(), (cache / "copy").read_text(), os.access("/etc/passwd", os.W_OK)]
app.run(port=int(os.environ["PORT"]))
"""
DATABASES: Files = {
    "usr/local/bin/start-postgres": script("""
if [ "$(id -u)" = 0 ]; then
    install -d -o postgres -m 700 "$PGDATA"
    install -d -o postgres -m 3775 /var/run/postgresql
    exec gosu postgres "$0"
fi
initdb --no-sync --auth-local=peer --auth-host=trust
exec postgres"""),
    "usr/local/bin/start-redis": script("cd /data\nchown redis .\nexec setpriv --reuid redis --regid redis --clear-groups redis-server"),
}


class PublicImages(ClusterCase):
    AGENTS, GVISOR = 1, True
    root: str

    @classmethod
    def prepare(cls) -> None:
        cls.root = os.path.join(cls.cluster.folder, "slim.tar")
        with tarfile.open(debian_root()) as whole, tarfile.open(cls.root, "w") as slim:
            for member in whole:
                if not UNUSED.search(member.name):
                    slim.addfile(member, whole.extractfile(member) if member.isreg() else None)
        wait_for(lambda: cls.cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor on n1", 60)

    def import_image(self, name: str, files: Files, **config: object) -> None:
        folder = write_image(os.path.join(self.cluster.folder, f"image-{name}"), self.root, files, **config)
        self.cluster.skep("image", "import", name, folder, timeout=300)
        shutil.rmtree(folder)

    def functions(self, image: str, **settings: str) -> Iterator[str]:
        for isolation in ISOLATIONS:
            name = f"{image}-{isolation}"
            self.cluster.deploy_files(name, {}, image=image, isolation=isolation, **settings)
            yield name
            self.cluster.skep("function", "delete", name, "--yes")

    def test_nginx_fills_a_template_and_logs_to_its_output(self) -> None:
        self.import_image("nginx", NGINX, Env=[PATH, "GREETING=hello"], ExposedPorts={"80/tcp": {}}, StopSignal="SIGQUIT",
                          Entrypoint=["/entrypoint.sh"], Cmd=["nginx", "-g", "daemon off;"])
        for name in self.functions("nginx", web="{login: none}"):
            self.assertEqual(Site(self.cluster, name).wait_routed().request("POST", "/upload", b"x" * 1000).body, b"hello", name)
            wait_for(lambda: b"POST /upload" in self.cluster.skep("logs", name).stdout, f"the access log of {name}")

    def test_flask_runs_and_writes_in_app(self) -> None:
        self.import_image("flask", {"app/app.py": FLASK}, WorkingDir="/app", ExposedPorts={"5000/tcp": {}}, Cmd=["flask", "run", "--host=0.0.0.0"])
        for name in self.functions("flask", web="{login: none}"):
            self.assertEqual(json.loads(Site(self.cluster, name).wait_routed().request("GET", "/").body), [0, "/app/site.db"], name)

    def test_a_named_user_has_a_private_home(self) -> None:
        files: Files = {"etc/passwd": "root:x:0:0::/root:/bin/sh\napp:x:1001:1001::/home/app:/bin/sh\n", "etc/group": "app:x:1001:\nvideo:x:44:app\n",
                        "home/app": directory(0o750, 1001, 1001), "home/app/.cache": directory(0o700, 1001, 1001),
                        "home/app/.cache/model": Entry("weights", 0o600, 1001, 1001), "home/app/serve.py": AT_HOME}
        self.import_image("home", files, User="app", WorkingDir="/home/app", ExposedPorts={"7860/tcp": {}}, Cmd=["python3", "serve.py"])
        for name in self.functions("home", web="{login: none}"):
            self.assertEqual(json.loads(Site(self.cluster, name).wait_routed().request("GET", "/").body), ["app", [44], "weights", False], name)

    def test_postgresql_and_redis_drop_root(self) -> None:
        self.import_image("data", DATABASES, Env=[f"{PATH}:/usr/lib/postgresql/15/bin", "PGDATA=/var/lib/postgresql/data"],
                          Volumes={"/data": {}, "/var/lib/postgresql/data": {}})
        cases = (("start-postgres", "pg_isready", "gosu postgres psql -h localhost -Atc 'select current_user'", b"postgres\n"),
                 ("start-redis", "redis-cli ping", "redis-cli save; find /data -type f -printf %u", b"OK\nredis"))
        for name in self.functions("data", command="[cat]", sandbox="{max: 1}"):
            for start, ready, query, answer in cases:
                command = f"{start} >&2 & until {ready} >&2; do kill -0 $!; sleep 0.5; done; {query}; kill $!; wait"
                self.assertEqual(self.cluster.skep("exec", name, "--", "sh", "-ec", command, timeout=300).stdout, answer, name)
