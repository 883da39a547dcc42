"""Chooses and downloads the files of a model with the Hugging Face Hub's client, for cli/packages/models.c.

    hub_model.py CLIENT resolve    completes the section of the lock file in the file `section`, and keeps what it has
    hub_model.py CLIENT fetch DIR  adds the files of the sections in `section` to DIR, in the layout of the hub's cache

CLIENT is the directory in which the client is installed. After a failure, the file `error` has the reason.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import email.utils
import fnmatch
import hashlib
import importlib
import os
import pathlib
import re
import shutil
import sys
import time
from collections.abc import Callable, Iterable
from posixpath import basename, dirname, splitext
from typing import Any, NamedTuple

PROGRESS_S = 5
TIMEOUT_MAX_S = 86400
DOWNLOADS_MAX = 8
PIECE_BYTES = 1 << 20
TRIES_MAX = 8
PATIENCE_S = 360  # The hub counts requests in windows of five minutes.
KEPT_SHARE = 4  # `resolve` keeps its downloads for `fetch` if they fit into this fraction of the free space.
NO_DIGEST = "-"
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


def pipeline_weights(paths: list[str]) -> list[str]:
    """Programs load a pipeline either in its default precision, or with variant="fp16"."""
    halves = [path for path in paths if re.search(r"\.fp16[.-]", path)]
    return torch_weights(paths) + torch_weights(halves)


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
            if name == "torch" and is_pipeline:
                return pipeline_weights(paths)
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


class Content(NamedTuple):
    size: int
    sha256: str


def content_of(path: pathlib.Path) -> Content:
    digest = hashlib.sha256()
    with path.open("rb") as file:
        while piece := file.read(PIECE_BYTES):
            digest.update(piece)
    return Content(path.stat().st_size, digest.hexdigest())


def digest_or_none(text: str | None) -> str:
    return text if text and re.fullmatch(r"[0-9a-f]{64}", text) else NO_DIGEST


def pause_after(error: BaseException, tries: int) -> float | None:
    """The seconds until the next try, if the hub has answered 429. The client may report that as the cause of another error."""
    responses = (getattr(each, "response", None) for each in (error, error.__cause__))
    response = next((each for each in responses if getattr(each, "status_code", 0) == 429), None)
    if response is None:
        return None
    told = response.headers.get("Retry-After", "").strip()
    if told.isdecimal():
        return max(int(told), 1)
    if date := email.utils.parsedate_tz(told):
        return max(email.utils.mktime_tz(date) - time.time(), 1)
    reset = re.search(r"\bt=(\d+)", response.headers.get("RateLimit", ""))
    return int(reset[1]) + 1 if reset else 1 << tries


class Model:
    """A section of the lock file (cli/packages/model_lock.h). That of a split model's layer also has lines with `blob` and `link`."""

    def __init__(self, section: str) -> None:
        self.entry, *lines = section.rstrip("\n").split("\n")
        source, *self.patterns = self.entry.split()
        self.name, _, self.revision = source.partition("@")
        values: dict[str, list[str]] = {"commit": [], "file": [], "blob": [], "link": [], "content": []}
        for line in lines:
            kind, _, value = line.lstrip(" ").partition(" ")
            values[kind].append(value)
        self.commit = "".join(values["commit"])
        self.files, self.blobs, self.links = values["file"], values["blob"], values["link"]
        self.contents: dict[str, Content] = {}
        for value in values["content"]:
            size, sha256, path = value.split(" ", 2)
            self.contents[path] = Content(int(size), sha256)

    def say(self, text: str) -> None:
        print(f"packages.models: {self.name}: {text}", file=sys.stderr, flush=True)

    def patiently(self, function: str, *args: Any, **options: Any) -> Any:
        """Calls a function of the hub's client."""
        tries, waited = 0, 0.0
        while True:
            try:
                return getattr(importlib.import_module("huggingface_hub"), function)(*args, **options)
            except Exception as error:
                tries += 1
                pause = pause_after(error, tries)
                if pause is None:
                    raise
                if tries == TRIES_MAX or waited + pause > PATIENCE_S:
                    raise Refused("the hub limits requests (429); deploy again later, or with a token in HF_TOKEN, which has a higher limit") from None
            self.say(f"the hub limits requests; trying again in {pause:.0f} s")
            time.sleep(pause)
            waited += pause

    def check(self) -> None:
        """The commit and the names come from a server or a file, and become paths."""
        if not re.fullmatch(r"[0-9a-f]{40}|[0-9a-f]{64}", self.commit):
            raise Refused(f"{self.commit!a} is not a commit")
        paths = self.files + self.blobs + self.links
        if not paths:
            raise Refused("has no files")
        for path in paths:
            if not path.isprintable() or {"", ".", ".."} & set(path.split("/")):
                raise Refused(f"{path!a} is not the path of a file in a model")

    def ask_hub(self) -> dict[str, Any]:
        """Sets the commit, and returns what the hub says of each file."""
        info = self.patiently("model_info", self.name, revision=self.commit or self.revision or None, timeout=60, files_metadata=True)
        if self.commit and info.sha != self.commit:
            raise Refused(f"the hub answers for the locked commit {self.commit} with {info.sha!a}")
        self.commit = info.sha or ""
        return {each.rfilename: each for each in info.siblings or ()}

    def announced(self, path: str, listed: Any) -> Content:
        """Some mirrors list only the names. An ETag may be another hash than SHA-256."""
        if listed is None:
            raise Refused(f"the hub lacks {path} in the locked commit")
        if listed.size is not None:
            return Content(listed.size, digest_or_none(listed.lfs.sha256 if listed.lfs else None))
        head = self.patiently("get_hf_file_metadata", self.patiently("hf_hub_url", self.name, path, revision=self.commit))
        if head.size is None:
            raise Refused(f"the hub does not tell the size of {path}")
        return Content(head.size, NO_DIGEST)

    def expected(self, path: str, listed: Any) -> Content:
        """What the lock file has goes before what the hub says."""
        return self.contents.get(path) or self.announced(path, listed)

    def digests_add(self) -> None:
        """The first download decides where the hub has no SHA-256 digest. On a small disk, the files take turns, and `fetch` downloads them again."""
        paths = [path for path in self.files if self.contents[path].sha256 == NO_DIGEST]
        keeps = sum(self.contents[path].size for path in paths) <= shutil.disk_usage(".").free // KEPT_SHARE
        for group in [paths] if keeps else [[path] for path in paths]:
            self.download_all(group)
            for path in group:
                self.contents[path] = content_of(self.downloads() / path)
                if not keeps:
                    (self.downloads() / path).unlink()

    def resolve(self) -> str:
        listing = self.ask_hub()
        self.files = self.files or choose(list(listing), self.patterns)
        self.check()
        others = {path for path in listing if format_of(path) in PREFERRED and path.isprintable()} - set(self.files)
        self.say(f"commit {self.commit[:12]}, with {some(filter(format_of, self.files)) or some(self.files)}")
        if others and not self.patterns:
            self.say(f"left out {some(others)}; to choose other weights, write them after the model's name")
        pool = concurrent.futures.ThreadPoolExecutor(DOWNLOADS_MAX)
        self.contents = dict(zip(self.files, pool.map(lambda path: self.expected(path, listing.get(path)), self.files)))
        self.digests_add()
        lines = [self.entry, f"  commit {self.commit}"]
        lines += [f"  file {path}" for path in self.files]
        lines += [f"  content {content.size} {content.sha256} {path}" for path, content in self.contents.items()]
        return "\n".join(lines) + "\n"

    def downloads(self) -> pathlib.Path:
        return pathlib.Path("downloads", self.name, self.commit).absolute()

    def download(self, path: str) -> pathlib.Path:
        """The step `resolve` may have downloaded the file."""
        target = self.downloads() / path
        if not target.exists():
            self.patiently("hf_hub_download", self.name, path, revision=self.commit, local_dir=self.downloads())
        return target

    def download_checked(self, path: str) -> None:
        target = self.download(path)
        locked = self.contents[path]
        if (size := target.stat().st_size) != locked.size:
            raise Refused(f"the hub sent {size} bytes for {path}, and the lock file expects {locked.size}")
        if locked.sha256 != NO_DIGEST and (sha256 := content_of(target).sha256) != locked.sha256:
            raise Refused(f"the hub sent {path} with the SHA-256 digest {sha256}, and the lock file expects {locked.sha256}")

    def download_all(self, paths: list[str]) -> None:
        pool = concurrent.futures.ThreadPoolExecutor(DOWNLOADS_MAX)
        waiting = {pool.submit(self.download_checked, path) for path in paths}
        while waiting:
            done, waiting = concurrent.futures.wait(waiting, PROGRESS_S, concurrent.futures.FIRST_EXCEPTION)
            for each in done:
                each.result()
            size = 0
            for path in self.downloads().rglob("*"):
                with contextlib.suppress(FileNotFoundError):
                    size += path.stat().st_size
            print(f"{self.name}: downloaded {size / (1 << 20):.1f} MiB, {len(paths) - len(waiting)} of {len(paths)} files", file=sys.stderr, flush=True)

    def fetch(self, tree: str) -> None:
        """The client's own records stay out: they differ between its versions, and would mark a model without its other formats as incomplete."""
        self.check()
        home = pathlib.Path(tree, "--".join(["models", *self.name.split("/")]))
        snapshot = home / "snapshots" / self.commit
        targets = {path: snapshot / path for path in self.files}
        targets.update({path: home / "blobs" / self.contents[path].sha256 for path in self.blobs})
        self.download_all(list(targets))
        for path, target in targets.items():
            target.parent.mkdir(parents=True, exist_ok=True)
            (self.downloads() / path).rename(target)
            target.chmod(0o644)
        for path in self.links:
            link = snapshot / path
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(os.path.relpath(home / "blobs" / self.contents[path].sha256, link.parent))
        if not self.files and not self.links:
            return  # A layer of blobs serves any commit.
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


def limit_timeouts() -> None:
    """Users of slow mirrors set timeouts of decades, with which the hub's HTTP client overflows."""
    for name in "HF_HUB_ETAG_TIMEOUT", "HF_HUB_DOWNLOAD_TIMEOUT":
        seconds = os.environ.get(name, "")
        if seconds.isdecimal() and int(seconds) > TIMEOUT_MAX_S:
            os.environ[name] = str(TIMEOUT_MAX_S)


def main(client: str, step: str, tree: str = "") -> None:
    sys.path.insert(0, client)
    os.umask(0o022)
    limit_timeouts()
    os.environ.update(HF_HUB_DISABLE_TELEMETRY="1", HF_HUB_DISABLE_PROGRESS_BARS="1", HF_XET_CACHE=os.path.abspath("xet"))
    section = pathlib.Path("section")
    for model in map(Model, re.split(r"\n(?=\S)", section.read_text())):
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
