"""Ordinary projects with packages from PyPI answer without a `resources` key."""

import json
import os
from pathlib import Path

from cluster import ClusterCase, wait_for
from host_python import INSTALL_SECONDS, NO_TELEMETRY
from projects import write_files
from web_apps import Site

FASTAPI = "import fastapi\napp = fastapi.FastAPI()\napp.get('/')(lambda: 'served')"
QUIET = {**NO_TELEMETRY, "GRADIO_ANALYTICS_ENABLED": "False", "STREAMLIT_BROWSER_GATHER_USAGE_STATS": "false", "AWS_EC2_METADATA_DISABLED": "true"}


class Projects(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        cls.cluster.environ["XDG_CACHE_HOME"] = os.path.join(cls.cluster.folder, "cache")

    def deploy(self, packages, code, keys, isolated="no"):
        name = packages.split()[0]
        folder = Path(self.cluster.folder, name)
        write_files(folder, {"main.py": code, "requirements.txt": packages.replace(" ", "\n"),
                             "skep.yaml": f"name: {name}\npackages: {{python: requirements.txt, isolated: {isolated}}}\nenv: {QUIET}\n{keys}\n"})
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)
        self.cluster.skep("deploy", folder, timeout=INSTALL_SECONDS)
        return name

    def computes(self, packages, code, expression, expected, calls=1):
        name = self.deploy(packages, f"{code}\ndef handle(_):\n    return {expression}\n", "runtime: python\nhandler: main.py:handle")
        for _ in range(calls):
            self.assertEqual(json.loads(self.cluster.call(name, "0", timeout=300)), expected)

    def serves(self, packages, code, keys, expected):
        """Other tests install Debian's python3-websockets, which uvicorn would find and cannot use."""
        site = Site(self.cluster, self.deploy(packages, code, f"{keys}\nweb: {{login: none}}", isolated="yes")).wait_routed()
        self.assertIn(expected, site.request("GET", "/").body)

    def test_fastapi_as_a_handler(self):
        name = self.deploy("pydantic fastapi", FASTAPI, "runtime: python\nhandler: main.py:app\nweb: {login: none}")
        self.assertEqual(Site(self.cluster, name).wait_routed().request("GET", "/").body, b'"served"')

    def test_fastapi_under_uvicorn(self):
        self.serves("fastapi uvicorn", FASTAPI, "server: [uvicorn, 'main:app', --port, $PORT]", b"served")

    def test_django(self):
        self.serves("django gunicorn", "from django import conf, http, urls\nfrom django.core import wsgi\n"
                    "conf.settings.configure(ROOT_URLCONF='main', ALLOWED_HOSTS=['*'])\napp = wsgi.get_wsgi_application()\n"
                    "urlpatterns = [urls.path('', lambda _: http.HttpResponse('served'))]", "server: [gunicorn, 'main:app']", b"served")

    def test_gradio(self):
        self.serves("gradio", "import os, gradio\ngradio.Interface(lambda x: x, 'text', 'text', title='served').launch(server_port=int(os.environ['PORT']))",
                    "server: [python, main.py]", b"served")

    def test_streamlit(self):
        self.serves("streamlit", "import streamlit\nstreamlit.write('served')",
                    "server: [streamlit, run, main.py, --server.port, $PORT, --server.address, 127.0.0.1, --server.headless, 'true']", b"Streamlit")

    def test_data_frames(self):
        self.computes("pandas pyarrow duckdb polars", "import duckdb, pandas\nframe = pandas.DataFrame({'x': range(1000)})",
                      "duckdb.sql('select x from frame').pl()['x'].sum()", 499500)

    def test_boosted_trees(self):
        self.computes("lightgbm xgboost scikit-learn", "import lightgbm, numpy, xgboost\nx = numpy.arange(200.0)[:, None]",
                      "[kind().fit(x, x[:, 0] // 100).predict(x[::199]) for kind in (lightgbm.LGBMClassifier, xgboost.XGBClassifier)]", [[0, 1]] * 2)

    def test_scikit_learn_with_two_processes(self):
        self.computes("scikit-learn", "import numpy\nfrom sklearn import model_selection, naive_bayes\ny = numpy.arange(2_000_000) % 2",
                      "model_selection.cross_val_score(naive_bayes.GaussianNB(), y[:, None], y, cv=2, n_jobs=2)", [1, 1], calls=5)

    def test_clients_and_a_package_from_source(self):
        self.computes("boto3 pymongo docopt", "import boto3, bson, docopt, pymongo",
                      "bson.decode(bson.encode(docopt.docopt('usage: x NAME', ['a'])))", {"NAME": "a"})

    def test_psycopg2_from_source(self):
        self.computes("psycopg2", "from psycopg2 import extensions", "extensions.parse_dsn('postgresql:///shop')", {"dbname": "shop"})

    def test_an_mcp_server(self):
        code = "from mcp.server.fastmcp import FastMCP\nserver = FastMCP(host='0.0.0.0', stateless_http=True)\n" \
               "server.tool('ask')(lambda: 'served')\napp = server.streamable_http_app()"
        site = Site(self.cluster, self.deploy("mcp mcp<2", code, "runtime: python\nhandler: main.py:app\nweb: {login: none}"))
        call = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "ask", "arguments": {}}})
        headers = {"Content_Type": "application/json", "Accept": "application/json, text/event-stream"}
        wait_for(lambda: b"served" in site.request("POST", "/mcp", call, **headers).body, "the tool answers")

    def test_matplotlib(self):
        self.computes("matplotlib", "import io\nfrom matplotlib import pyplot\nout = io.BytesIO()",
                      "[pyplot.plot([1, 2]), pyplot.savefig(out)] and list(out.getvalue()[1:4])", list(b"PNG"))

    def test_numba(self):
        self.computes("numba", "import numba\n@numba.njit(cache=True, parallel=True)\ndef total(n):\n    s = 0\n"
                      "    for i in numba.prange(n):\n        s += i\n    return s", "total(1000)", 499500)

    def test_opencv(self):
        self.computes("opencv-python-headless", "import cv2, numpy",
                      "cv2.imdecode(cv2.imencode('.jpg', numpy.zeros((3000, 4000, 3), 'uint8'))[1], cv2.IMREAD_GRAYSCALE).shape", [3000, 4000])
