"""socket.io and Streamlit, unchanged, on several instances and across a deploy."""

import os
import pathlib
import re
import shutil

from cluster import ClusterCase, run, wait_for
from web_apps import CLOSE, Site, WebSocket

CLIENTS = 150

CHAT = """
const server = require("http").createServer((_, response) => response.end());
require("socket.io")(server).on("connection", socket => socket.on("who", answer => answer(process.env.SKEP_INSTANCE)));
server.listen(process.env.PORT);
"""

# Each client has an address of its own and no cookies. It begins with long polling, and upgrades.
CHATTERS = """
const {io} = require("socket.io-client"), http = require("http");
const [url, count] = process.argv.slice(2);
const lookup = (_, options, done) => options.all ? done(null, [{address: "127.0.0.1", family: 4}]) : done(null, "127.0.0.1", 4);
async function chat(n) {
  const socket = io(url, {agent: new http.Agent({lookup, localAddress: `127.0.1.${n + 1}`}), forceNew: true, reconnection: false, timeout: 120000});
  for (const event of ["connect_error", "disconnect"]) socket.on(event, why => console.log("error", event, String(why)));
  await new Promise(done => socket.io.engine.on("upgrade", done));
  const instances = new Set();
  for (let k = 0; k < 5; k++) instances.add(await socket.emitWithAck("who"));
  console.log(instances.size === 1 ? [...instances][0] : "error: several instances");
}
Promise.all(Array.from({length: Number(count)}, (_, n) => chat(n))).then(() => process.exit(0));
"""

PAGE = "import streamlit\nstreamlit.file_uploader('{label}')\n"
STREAMLIT = ("[streamlit, run, app.py, --server.port, $PORT, --server.headless, 'true', --server.enableXsrfProtection, 'false',"
             " --browser.gatherUsageStats, 'false']")
RERUN = b"\x5a\x00"  # Streamlit's message that runs the script
FORM = b'--b\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\n%s\r\n--b--\r\n'


class SessionApps(ClusterCase):
    def ready(self, name, count):
        wait_for(lambda: [row["state"] for row in self.cluster.ps(name)] == ["ready"] * count, f"{count} instances", 300)

    def test_socket_io_clients_on_three_instances_see_no_error(self):
        folder = pathlib.Path(self.cluster.folder, "chat")
        folder.mkdir()
        done = run(["npm", "install", "--prefix", str(folder), "--cache", f"{self.cluster.folder}/npm", "--ignore-scripts", "--no-audit", "--no-fund",
                    "socket.io@4", "socket.io-client@4"], timeout=300)
        self.assertEqual(done.returncode, 0, done.stderr)
        shutil.copy(os.path.realpath(shutil.which("node")), folder / "node")
        (folder / "chat.js").write_text(CHAT)
        (folder / "chatters.js").write_text(CHATTERS)
        (folder / "skep.yaml").write_text("name: chat\nserver: [./node, chat.js]\nweb: {login: none, affinity: yes}\n"
                                          "resources: {cpu: 500m}\nscaling: {min: 3, max: 3}\n")
        self.cluster.skep("deploy", str(folder))
        self.addCleanup(self.cluster.skep, "function", "delete", "chat", "--yes")
        self.ready("chat", 3)
        site = Site(self.cluster, "chat").wait_routed()
        lines = run(["node", str(folder / "chatters.js"), f"http://{site.host}", str(CLIENTS)], timeout=180).stdout.decode().splitlines()
        self.assertEqual((len(lines), set(lines)), (CLIENTS, {row["instance"] for row in self.cluster.ps("chat")}))

    def streamlit_deploy(self, label):
        folder = pathlib.Path(self.cluster.folder, "page")
        folder.mkdir(exist_ok=True)
        (folder / "app.py").write_text(PAGE.format(label=label))
        (folder / "skep.yaml").write_text(f"name: page\nserver: {STREAMLIT}\npackages: {{conda: [python=3.12, streamlit]}}\n"
                                          "web: {login: none, affinity: yes}\nresources: {cpu: 750m, memory: 1Gi}\nscaling: {min: 2}\n"
                                          "timeout: 30s\nstartup_timeout: 5m\n")
        self.cluster.skep("deploy", str(folder), timeout=800)

    def session_open(self, site):
        """Returns a browser's cookie, its WebSocket, and the ID of its session."""
        cookie = site.request("GET", "/", Sec_Fetch_Dest="document").headers["set-cookie"].split(";")[0]
        stream = self.enterContext(WebSocket(site, cookie, "/_stcore/stream"))
        stream.send(RERUN)
        for _ in range(100):
            if found := re.search(rb"2\$([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})", stream.frame()[1]):
                return cookie, stream, found[1].decode()
        self.fail("Streamlit has named no session")

    def upload(self, site, cookie, session):
        return site.request("PUT", f"/_stcore/upload_file/{session}/f", FORM % bytes(6 << 20), Cookie=cookie,
                            Content_Type="multipart/form-data; boundary=b").status

    def test_a_streamlit_upload_works_before_and_after_a_deploy(self):
        self.streamlit_deploy("old")
        self.addCleanup(self.cluster.skep, "function", "delete", "page", "--yes")
        self.ready("page", 2)
        site = Site(self.cluster, "page").wait_routed()
        cookie, stream, session = self.session_open(site)
        self.assertEqual([self.upload(site, cookie, session) for _ in range(4)], [204] * 4)
        self.streamlit_deploy("new")
        self.assertEqual(self.upload(site, cookie, session), 204)
        self.assertEqual(next(data for kind, data in (stream.frame() for _ in range(100)) if kind == CLOSE), (1012).to_bytes(2, "big"))
        cookie, _, session = self.session_open(site)
        self.assertEqual([self.upload(site, cookie, session) for _ in range(4)], [204] * 4)
