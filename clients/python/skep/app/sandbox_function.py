"""The function behind Sandbox.create. Sandboxes with the same image, resources, volumes and stored secrets share it."""

from __future__ import annotations

import hashlib
import json
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import skep

from . import cluster, deploy_tool, leased, manifest, place
from .aio import Waits


def _digest(keys: dict[str, Any], stage: Path) -> str:
    digest = hashlib.sha256(json.dumps(keys, sort_keys=True).encode())
    for path in sorted(stage.rglob("*")):
        digest.update(b"%s\0%o %d\0" % (bytes(path.relative_to(stage)), path.stat().st_mode, path.stat().st_size if path.is_file() else 0))
        if path.is_file():
            with path.open("rb") as file:
                while piece := file.read(1 << 20):
                    digest.update(piece)
    return digest.hexdigest()[:12]


def _plan(app_name: str, stage: Path, idle_seconds: float, options: dict[str, Any], more: Mapping[str, Any],
          keeps_layers: bool) -> tuple[str, dict[str, Any], manifest.Plan]:
    plan = manifest.Plan(app_name, stage)
    plan.keeps_layers = keeps_layers
    keys = {**plan.sandbox_keys(env=None, **options), **leased.function_keys(idle_seconds)}
    if "image" in keys:
        keys["code"] = manifest.CODE_FOLDER
    if cluster.has_gvisor() and not options["gpu"]:
        keys["isolation"] = "gvisor"
    elif "isolation" not in more:
        place.note(("gVisor has no GPUs" if cluster.has_gvisor() else "no node offers gVisor")
                   + ", so this sandbox shares the node's kernel; do not run strangers' code in it")
    manifest._merge(keys, more)
    return leased.function_name(_digest(keys, stage), app_name, "sandbox"), keys, plan


async def open_sandbox(waits: Waits, app_name: str, timeout: float, idle_seconds: float, options: dict[str, Any], more: Mapping[str, Any],
                       keeps_layers: bool = False) -> skep.Sandbox:
    with tempfile.TemporaryDirectory(prefix="skep-") as stage:
        name, keys, plan = await waits.thread(_plan, app_name, Path(stage), idle_seconds, options, more, keeps_layers)

        def deploy() -> None:
            plan.explain()
            plan.put_secrets(name)
            cluster.deploy({name: keys}, Path(stage), lease=name, detached=True)

        try:
            return await leased.open_sandbox(waits, name, deploy, timeout=timeout)
        except deploy_tool.DeployFailed:
            if not plan.can_keep_layers():
                raise
    place.note("the build steps have failed; trying read-only package layers instead")
    return await open_sandbox(waits, app_name, timeout, idle_seconds, options, more, keeps_layers=True)
