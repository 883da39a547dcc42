"""Chooses and downloads the files of a model with the Hugging Face Hub's client, for cli/packages/models.c.

    hub_model.py CLIENT resolve    completes the section of the lock file in the file `section`
    hub_model.py CLIENT fetch DIR  adds that section's files to DIR, in the layout of the hub's cache

CLIENT is the directory in which the client is installed. After a failure, the file `error` has the reason.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import fnmatch
import importlib
import os
import pathlib
import re
import shutil
import sys
from collections.abc import Callable, Iterable
from posixpath import basename, dirname, splitext

PROGRESS_S = 5
DOWNLOADS_MAX = 8
# The first expression that matches a path gives its format. A file without a format is configuration, code or a tokenizer.
FORMATS = {
    "training": r"(^|/)(optimizer|scheduler|scaler|rng_state[^/]*|training_args)\.(pt|pth|bin)$|tfevents",
    "coreml": r"\.(mlpackage|mlmodelc)/|\.mlmodel$",
    "openvino": r"openvino[^/]*\.(bin|xml)$",
    "gguf": r"\.gguf$|ggml[^/]*\.bin$",
    "torch": r"\.(safetensors|pt|pth|ckpt)$|_model[^/]*\.bin$|^[^/]*\.bin$|(^|/)model\.bin$",
    "onnx": r"\.onnx([._]data(_\d+)?)?$",
    "tensorflow": r"\.(h5|keras|pb)$|\.data-\d+-of-\d+$",
    "flax": r"\.msgpack$",
    "other": r"\.(tflite|ot|ort|nemo|llamafile|pdparams|engine|zip|tar|tar\.gz)$",
}
PREFERRED = ("torch", "onnx", "gguf", "tensorflow", "flax", "openvino", "coreml", "other")
COPY = r"^(original|metal|(last-)?checkpoint(-\d+)?)/"
INDEX = r"\.(safetensors|bin|h5|msgpack)\.index(\.\w+)?\.json$"
SHARD = r"-\d+-of-\d+"
ILLUSTRATION = r"(?i)(^|/)\.git|\.(png|jpe?g|gif|webp|svg|mp4|pdf)$"
ONNX_VARIANT = r"([._-](fp16|fp32|bf16|quantized|quant|optimized|O\d|q?u?int\d\w*|q\d\w*|bnb4))*\.onnx$"


class Refused(Exception):
    pass


def format_of(path: str) -> str | None:
    return next((name for name, expression in FORMATS.items() if re.search(expression, path)), None)


def some(paths: Iterable[str]) -> str:
    names = sorted(paths)
    return ", ".join(names[:4]) + (f" and {len(names) - 4} more" if len(names) > 4 else "")


def groups(paths: Iterable[str], key: Callable[[str], str]) -> list[list[str]]:
    found: dict[str, list[str]] = {}
    for path in paths:
        found.setdefault(key(path), []).append(path)
    return list(found.values())


def avoid(expression: str, paths: list[str]) -> list[str]:
    """Leaves out the paths that match, unless all do."""
    return [path for path in paths if not re.search(expression, path)] or paths


def only(choices: list[list[str]]) -> list[str]:
    if len(choices) > 1:
        raise Refused(f"has several versions of its weights; write one after the model's name: {some(re.sub(SHARD, '-*', each[0]) for each in choices)}")
    return choices[0]


def torch_weights(paths: list[str]) -> list[str]:
    """Each directory is a module, which may have another format than its neighbors."""
    chosen = []
    for module in groups(paths, dirname):
        module = avoid(r"(^|/)consolidated", avoid(r"\.(fp16|fp32|bf16|non_ema|ema)[.-]", module))
        safe = {splitext(path)[0] for path in module if path.endswith(".safetensors")}
        has_model = any("model" in basename(stem) for stem in safe)
        chosen += [path for path in module
                   if path.endswith(".safetensors") or not (splitext(path)[0] in safe or (has_model and "pytorch_model" in basename(path)))]
    return chosen


def onnx_weights(paths: list[str], is_pipeline: bool) -> list[str]:
    """Takes each graph, such as an encoder and a decoder, in its most precise version."""
    graphs = avoid(r"data(_\d+)?$", paths)
    if not is_pipeline:
        graphs = [path for path in graphs if dirname(path) in ("", "onnx")] or only(groups(graphs, dirname))

    def stem(path: str) -> str:
        return re.sub(ONNX_VARIANT, "", path)

    def rank(path: str) -> list[bool]:
        return [path[len(stem(path)) + 1:] != end for end in ("onnx", "fp32.onnx", "fp16.onnx", "quantized.onnx")]

    return [min(versions, key=rank) for versions in groups(graphs, stem)]


def gguf_weights(paths: list[str]) -> list[str]:
    """Q4_K_M is what llama.cpp takes by default. A vision model also needs a projector."""
    versions = groups(avoid("mmproj", paths), lambda path: re.sub(SHARD, "", path))
    projectors = avoid(r"(?i)bf16|f32|q\d", [path for path in paths if "mmproj" in path])
    return only([each for each in versions if "q4_k_m" in each[0].lower()] or versions) + projectors[:1]


def default_weights(weights: list[str], is_pipeline: bool) -> list[str]:
    weights = avoid(COPY, weights)
    weights = avoid(r"^[^/]*$", weights) if is_pipeline else weights  # Diffusers repeats a pipeline as one file.
    for name in PREFERRED:
        if paths := [path for path in weights if format_of(path) == name]:
            if name == "onnx":
                return onnx_weights(paths, is_pipeline)
            return torch_weights(paths) if name == "torch" else gguf_weights(paths) if name == "gguf" else paths
    return []


def parents(path: str) -> list[str]:
    """The nearest comes first, and the top is not among them."""
    return [str(parent) for parent in pathlib.PurePosixPath(path).parents][:-1]


def choose(files: list[str], patterns: list[str]) -> list[str]:
    """The weights that the patterns match, or one format of them, with the other files that those weights need."""
    weights = sorted(filter(format_of, files))
    chosen = set() if patterns else set(default_weights(weights, "model_index.json" in files))
    for pattern in patterns:
        matches = [path for path in files if any(fnmatch.fnmatchcase(each, pattern.rstrip("/")) for each in (path, *parents(path)))]
        if not matches:
            raise Refused(f"no file matches {pattern}; it has {some(weights or files)}")
        chosen.update(matches)
    with_weights = {parent for path in weights for parent in parents(path)}
    used = {parent for path in chosen for parent in parents(path)}
    sharded = {re.sub(SHARD, "", path) for path in chosen if re.search(SHARD, path)}

    def is_needed(path: str) -> bool:
        if index := re.search(INDEX, path):
            variant = index[2] or ""
            return any(dirname(each) == dirname(path) and each.endswith(f"{variant}.{index[1]}") for each in sharded)
        if format_of(path):
            return re.sub(r"(?<=\.onnx)[._]data(_\d+)?$", "", path) in chosen
        owner = next((parent for parent in parents(path) if parent in with_weights), None)
        return (owner is None or owner in used) and not re.search(ILLUSTRATION, path)

    return sorted(chosen.union(filter(is_needed, files)))


class Model:
    """A section of the lock file: the manifest's entry, and then lines with `commit` and `file`."""

    def __init__(self, section: str) -> None:
        self.entry, *lines = section.rstrip("\n").split("\n")
        source, *self.patterns = self.entry.split()
        self.name, _, self.revision = source.partition("@")
        self.commit = lines[0][len("  commit "):] if lines else ""
        self.files = [line[len("  file "):] for line in lines[1:]]

    def say(self, text: str) -> None:
        print(f"packages.models: {self.name}: {text}", file=sys.stderr, flush=True)

    def check(self) -> None:
        """The commit and the names come from a server or a file, and become paths."""
        if not re.fullmatch(r"[0-9a-f]{40}", self.commit):
            raise Refused(f"{self.commit!a} is not a commit")
        if not self.files:
            raise Refused("has no files")
        for path in self.files:
            if not path.isprintable() or {"", ".", ".."} & set(path.split("/")):
                raise Refused(f"{path!a} is not the path of a file in a model")

    def resolve(self) -> str:
        huggingface_hub = importlib.import_module("huggingface_hub")
        info = huggingface_hub.model_info(self.name, revision=self.commit or self.revision or None, timeout=60)
        files = [each.rfilename for each in info.siblings or ()]
        self.commit, self.files = info.sha or "", choose(files, self.patterns)
        self.check()
        others = {path for path in files if format_of(path) in PREFERRED and path.isprintable()} - set(self.files)
        self.say(f"commit {self.commit[:12]}, with {some(filter(format_of, self.files)) or some(self.files)}")
        if others and not self.patterns:
            self.say(f"left out {some(others)}; to choose other weights, write them after the model's name")
        return f"{self.entry}\n  commit {self.commit}\n" + "".join(f"  file {path}\n" for path in self.files)

    def size_announce(self) -> None:
        """A builder chooses a larger disk by lines of this form (cli/common/builder_disk.c). It can do without them."""
        with contextlib.suppress(Exception):
            hub = importlib.import_module("huggingface_hub")
            size = sum(hub.get_hf_file_metadata(hub.hf_hub_url(self.name, path, revision=self.commit)).size for path in filter(format_of, self.files))
            print(f"Downloading {self.name} ({size / (1 << 20):.1f}MiB)", file=sys.stderr, flush=True)

    def download(self, directory: pathlib.Path) -> None:
        huggingface_hub = importlib.import_module("huggingface_hub")
        pool = concurrent.futures.ThreadPoolExecutor(DOWNLOADS_MAX)
        waiting = {pool.submit(huggingface_hub.hf_hub_download, self.name, path, revision=self.commit, local_dir=directory) for path in self.files}
        while waiting:
            done, waiting = concurrent.futures.wait(waiting, PROGRESS_S, concurrent.futures.FIRST_EXCEPTION)
            for each in done:
                each.result()
            size = 0
            for path in directory.rglob("*"):
                with contextlib.suppress(FileNotFoundError):
                    size += path.stat().st_size
            self.say(f"downloaded {size / (1 << 20):.1f} MiB, {len(self.files) - len(waiting)} of {len(self.files)} files")

    def fetch(self, tree: str) -> None:
        """The client's own records stay out: they differ between its versions, and would mark a model without its other formats as incomplete."""
        self.check()
        home = pathlib.Path(tree, "--".join(["models", *self.name.split("/")]))
        downloads = pathlib.Path("downloads").absolute()
        if "BUILDER_DISK_BYTES_MAX" in os.environ:
            self.size_announce()
        self.download(downloads)
        for path in self.files:
            target = home / "snapshots" / self.commit / path
            target.parent.mkdir(parents=True, exist_ok=True)
            (downloads / path).rename(target)
            target.chmod(0o644)
        shutil.rmtree(downloads)
        for revision in {"main", self.revision} - {"", self.commit}:
            (home / "refs" / revision).parent.mkdir(parents=True, exist_ok=True)
            (home / "refs" / revision).write_text(self.commit)


def explain(error: BaseException, model: Model) -> str:
    huggingface_hub = importlib.import_module("huggingface_hub")
    errors = importlib.import_module("huggingface_hub.errors")
    if isinstance(error, Refused):
        return str(error)
    if isinstance(error, errors.LocalEntryNotFoundError) and error.__cause__:
        error = error.__cause__
    token = huggingface_hub.get_token()
    advice = "check the token's permissions" if token else "pass a token with --build-env HF_TOKEN"
    if isinstance(error, errors.GatedRepoError):
        return f"is gated; accept its terms on the hub, and {advice}"
    if isinstance(error, errors.RevisionNotFoundError):
        return f"the hub lacks the locked commit {model.commit}; delete the lock file" if model.commit else f"has no revision {model.revision or 'main'}"
    if isinstance(error, errors.RepositoryNotFoundError) or getattr(getattr(error, "response", None), "status_code", 0) in (401, 403):
        return f"the hub has no such model, or refuses it; if it is private, {advice}"
    text = re.sub(r"(?<=://)[^/ ]*@|\?[^ ']+", "", " ".join(str(error).replace(token or "\0", "***").split()))
    return f"cannot download from the hub: {type(error).__name__}: {text}"


def main(client: str, step: str, tree: str = "") -> None:
    sys.path.insert(0, client)
    os.umask(0o022)
    os.environ.update(HF_HUB_DISABLE_TELEMETRY="1", HF_HUB_DISABLE_PROGRESS_BARS="1", HF_XET_CACHE=os.path.abspath("xet"))
    section = pathlib.Path("section")
    model = Model(section.read_text())
    try:
        if step == "resolve":
            section.write_text(model.resolve())
        else:
            model.fetch(tree)
    except (Exception, KeyboardInterrupt) as error:
        pathlib.Path("error").write_text(f"{model.name}: " + "".join(filter(str.isprintable, explain(error, model))))
        os._exit(1)  # An ordinary exit would wait for the other downloads.


if __name__ == "__main__":
    main(*sys.argv[1:])
