"""One small real model, with onnxruntime from PyPI, weights from Hugging Face and no `resources` key."""

import os

from host_python import NO_TELEMETRY
from projects import ProjectCase

EMBEDS = """
import huggingface_hub, numpy, onnxruntime, pathlib
NAME = "Xenova/all-MiniLM-L6-v2"
words = pathlib.Path(huggingface_hub.hf_hub_download(NAME, "vocab.txt")).read_bytes().splitlines()
session = onnxruntime.InferenceSession(huggingface_hub.hf_hub_download(NAME, "onnx/model.onnx"))
def embed(text):
    ids = numpy.array([[words.index(word) for word in f"[CLS] {text} [SEP]".encode().split()]])
    mean = session.run(None, {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": 0 * ids})[0][0].mean(0)
    return mean / numpy.linalg.norm(mean)
"""


class OnnxModel(ProjectCase):
    @classmethod
    def prepare(cls) -> None:
        cache = os.path.join(cls.cluster.folder, "cache")
        cls.cluster.environ.update(NO_TELEMETRY, XDG_CACHE_HOME=cache, HF_HOME=os.path.join(cache, "hub"), HF_TOKEN="")

    def test_a_real_model_answers_from_a_snapshot_without_egress(self) -> None:
        folder = self.project("embed", "{python: [onnxruntime, huggingface_hub], models: [Xenova/all-MiniLM-L6-v2]}", imports=EMBEDS,
                              more="snapshot: memory\n")
        self.cluster.skep("deploy", folder, timeout=600)
        self.assertEqual([row["state"] for row in self.cluster.rows("snapshot", "list", "embed")], ["offered"])
        self.assertEqual(self.value("embed", "os.environ['ORT_DISABLE_TELEMETRY']"), "1")
        near, far = self.value("embed", "[float(embed('a cat sleeps') @ embed(text)) for text in ('the kitten is asleep', 'interest rates rose')]")
        self.assertGreater(near, 0.5)
        self.assertLess(far, 0.2)
        self.assertEqual(self.value("embed", "os.listdir(huggingface_hub.snapshot_download(NAME) + '/onnx')"), ["model.onnx"])
