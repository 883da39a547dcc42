"""Applications in one Python file. docs/reference/python-apps.md is the manual.

    application.py  marks.py  options.py  image.py  secret.py     what a program declares
    function.py  classes.py  values.py                            how it calls functions
    volume.py  dictionary.py  sandbox.py                          files, a key-value store, sandboxes
    reach.py  program_scan.py  image_plan.py  image_ids.py        find what the functions need, and decide how to build their images
    manifest.py  function_rules.py  image_keys.py                 turn the declarations into a directory with skep.yaml
    local_files.py  library_files.py  dockerfile_context.py       choose the files of that directory
    credential_file.py                                            recognizes those that stay on this machine
    deploy_tool.py  session.py  output.py                         deploy that directory, and keep a run alive
    instance.py  handlers.py  web.py                              run inside an instance
    alias.py  alias_names.py  alias_client.py  alias_runner.py    are the package `modal`, on request

A deploy adds this library to the revision's code, because an instance imports the program again. So it uses only the public names of the runner.
Names are loaded at their first use.
"""

from __future__ import annotations

import importlib

TYPE_CHECKING = False

_HOMES = {
    "application": "App",
    "classes": "Cls parameter",
    "dictionary": "Dict",
    "function": "Function FunctionCall",
    "image": "Image",
    "local_files": "FilePatternMatcher",
    "marks": "asgi_app batched concurrent enter exit fastapi_endpoint method web_endpoint web_server wsgi_app",
    "options": "Cron Period Retries",
    "output": "enable_output",
    "place": "current_function_call_id current_input_id is_local scheduled_time",
    "sandbox": "Sandbox",
    "secret": "Secret",
    "volume": "Volume",
}
_REFUSED = {
    "Queue": "use spawn or map",
    "forward": "use web_server",
    "CloudBucketMount": "use a Volume",
    "NetworkFileSystem": "use a Volume",
    "Mount": "use Image.add_local_dir",
    "Proxy": "ask your operator for the nodes' addresses",
    "Stub": "use App",
    "build": "use Image.run_function",
    "gpu": 'name the GPU in a string, as in gpu="A100"',
    "clustered": "an instance cannot span machines",
    "experimental": "",
    "get_cluster_info": "an instance cannot span machines",
    "OutboundPolicy": "use block_network=, or network.egress in manifest=",
    "OutboundRoute": "use block_network=, or network.egress in manifest=",
    "Cluster": "an instance cannot span machines",
    "Server": "use web_server",
    "Probe": "poll with exec",
    "SandboxSnapshot": "keep the files in a Volume",
    "SchedulerPlacement": "use placement labels in manifest=",
    "Environment": "use --in NAMESPACE",
    "interact": "use skep shell",
}
_unsupported_classes: dict[str, type] = {}


def _unsupported(name: str, module: str = "") -> type:
    """Stands for a name of that module of Modal's client, and refuses when it is used."""
    if name not in _unsupported_classes:
        from .._caller.refusals import RefusedClass

        what = name if name in _REFUSED or not module else f"{module}.{name}"
        advice = _REFUSED.get(name) or _REFUSED.get(module, "")
        _unsupported_classes[name] = RefusedClass(name, (), {"__module__": "skep", "_what": what, "_advice": advice})
    return _unsupported_classes[name]


def _find(name: str) -> object:
    for home, names in _HOMES.items():
        if name in names.split():
            return globals().setdefault(name, getattr(importlib.import_module(f"skep.app.{home}"), name))
    if name in _REFUSED:
        return _unsupported(name)
    raise AttributeError(f"module 'skep' has no attribute {name!r}")


if not TYPE_CHECKING:
    __getattr__ = _find
