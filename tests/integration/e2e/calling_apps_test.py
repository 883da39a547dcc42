"""Gradio, Streamlit and an MCP tool, unchanged, call a model function."""

import json
import pathlib

from cluster import ClusterCase, wait_for
from web_apps import Site, WebSocket

MODEL = "def handle(text):\n    return f'model says {text.upper()}'\n"

GRADIO = """
import os, fastapi, gradio, skep
model = skep.function("model")
demo = gradio.Interface(lambda text: model.call(text), "text", "text", api_name="ask", flagging_mode="never")
if __name__ == "__main__":
    demo.launch(server_port=int(os.environ["PORT"]))
else:
    app = gradio.mount_gradio_app(fastapi.FastAPI(), demo, "/")
"""

STREAMLIT = "import skep, streamlit\nstreamlit.text(skep.function('model').call('hello'))\n"
RERUN = b"\x5a\x00"  # Streamlit's message that runs the script

MCP = """
import os, skep
from mcp.server.fastmcp import FastMCP
server = FastMCP("tools", host="0.0.0.0", port=int(os.environ.get("PORT", 0)))
@server.tool()
async def ask(text: str) -> str:
    return await skep.function("model").acall(text)
if __name__ == "__main__":
    server.run("streamable-http")
else:
    app = server.streamable_http_app()
"""

FORMS = {"handler": "runtime: python\nhandler: app.py:app", "server": "server: [python3, app.py]"}


class CallingApps(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls) -> None:
        cls.cluster.skep("setting", "set", "isolation.interval", "0s")
        cls.cluster.deploy_python("model", MODEL, resources="{cpu: 250m}")

    def deploy(self, name: str, code: str, form: str, packages: str) -> Site:
        folder = pathlib.Path(self.cluster.folder, name)
        folder.mkdir()
        (folder / "app.py").write_text(code)
        (folder / "skep.yaml").write_text(f"name: {name}\n{form}\npackages: {packages}\ncalls: [model]\nweb: {{login: none}}\n"
                                          "env: {GRADIO_ANALYTICS_ENABLED: 'False'}\nresources: {cpu: 750m, memory: 1Gi}\nstartup_timeout: 5m\n")
        self.cluster.skep("deploy", str(folder), timeout=800)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes")
        return Site(self.cluster, name)

    def test_a_gradio_callback(self) -> None:
        for name, form in FORMS.items():
            site = self.deploy(f"gradio-{name}", GRADIO, form, "{conda: [python=3.12, gradio, pytz]}").wait_routed()  # Its package omits pytz.
            for text in ("one", "two"):
                queued = site.request("POST", "/gradio_api/call/ask", json.dumps({"data": [text]}), Content_Type="application/json")
                events = site.request("GET", f"/gradio_api/call/ask/{json.loads(queued.body)['event_id']}").body.decode()
                self.assertIn(f"model says {text.upper()}", events, self.cluster.skep("logs", f"gradio-{name}").stdout.decode())

    def test_a_streamlit_script(self) -> None:
        form = "server: [streamlit, run, app.py, --server.port, $PORT, --server.headless, 'true', --browser.gatherUsageStats, 'false']"
        site = self.deploy("page", STREAMLIT, form, "{conda: [python=3.12, streamlit]}").wait_routed()
        stream = self.enterContext(WebSocket(site, path="/_stcore/stream"))
        stream.send(RERUN)
        self.assertTrue(any(b"model says HELLO" in stream.frame()[1] for _ in range(100)))

    def rpc(self, site: Site, session: dict[str, str], **message: object) -> object:
        return site.request("POST", "/mcp", json.dumps({"jsonrpc": "2.0", **message}), Content_Type="application/json",
                            Accept="application/json, text/event-stream", **session)

    def test_an_mcp_tool(self) -> None:
        hello = {"protocolVersion": "2025-03-26", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
        for name, form in FORMS.items():
            site = self.deploy(f"mcp-{name}", MCP, form, "{conda: [python=3.12, 'mcp<2']}")
            opened = wait_for(lambda: self.rpc(site, {}, id=0, method="initialize", params=hello).headers["mcp-session-id"], "a session opens")
            session = {"Mcp_Session_Id": opened}
            self.rpc(site, session, method="notifications/initialized")
            for number, text in enumerate(("one", "two"), 1):
                called = self.rpc(site, session, id=number, method="tools/call", params={"name": "ask", "arguments": {"text": text}})
                self.assertIn(f"model says {text.upper()}", called.body.decode())
