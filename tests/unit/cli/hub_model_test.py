"""Which files of a model a deploy takes, and how it gets them. In each listing, a minus marks the files that are left out."""

import contextlib
import hashlib
import io
import pathlib
import runpy
import sys
import tempfile
import unittest
from types import SimpleNamespace
from unittest import mock

PROGRAM = runpy.run_path(str(pathlib.Path(__file__).resolve().parents[3] / "cli/packages/programs/hub_model.py"))


class Choice(unittest.TestCase):
    def check(self, listing: str, *patterns: str) -> None:
        files = listing.split()
        self.assertEqual(PROGRAM["choose"]([path.lstrip("-") for path in files], list(patterns)), sorted(path for path in files if path[0] != "-"))

    def test_safetensors_replace_other_formats(self) -> None:
        self.check("model.safetensors config.json README.md spiece.model modeling.py -pytorch_model.bin -tf_model.h5 -flax_model.msgpack -rust_model.ot "
                   "-onnx/model.onnx -onnx/config.json -openvino/openvino_model.bin -coreml/a.mlpackage/weight.bin -.gitattributes -chart.png")

    def test_each_module_keeps_its_own_format(self) -> None:
        self.check("model.safetensors 1_Pooling/config.json 2_Dense/config.json 2_Dense/pytorch_model.bin head.pt")
        self.check("pytorch_model.bin sparse_linear.pt -onnx/model.onnx -onnx/model.onnx_data")
        self.check("model.bin vocabulary.txt")

    def test_shards_come_with_their_index_and_without_copies(self) -> None:
        self.check("model-1-of-2.safetensors model-2-of-2.safetensors model.safetensors.index.json -pytorch_model-1-of-1.bin -pytorch_model.bin.index.json "
                   "-consolidated.safetensors -original/consolidated.00.pth -original/params.json -checkpoint-500/model.safetensors -optimizer.pt")
        self.check("model.safetensors -model.fp32-1-of-1.safetensors -model.safetensors.index.fp32.json")

    def test_a_pipeline_has_each_part_in_its_default_precision_and_in_fp16(self) -> None:
        self.check("model_index.json -all.safetensors scheduler/scheduler_config.json unet/diffusion_pytorch_model.safetensors "
                   "unet/diffusion_pytorch_model.fp16.safetensors -unet/diffusion_pytorch_model.bin -unet/diffusion_pytorch_model.fp16.bin "
                   "-vae_decoder/model.onnx")
        self.check("model_index.json text/model.safetensors text/model.fp16-1-of-1.safetensors text/model.safetensors.index.fp16.json")
        self.check("model_index.json -unet/model.safetensors unet/model.fp16.safetensors unet/config.json", "*.fp16.safetensors")

    def test_each_onnx_graph_has_one_precision(self) -> None:
        self.check("onnx/model.onnx onnx/model.onnx_data -onnx/model_fp16.onnx -onnx/model_fp16.onnx_data -onnx/model_q4f16.onnx -onnx/model_uint8.onnx "
                   "-onnx/model_bnb4.onnx -onnx/model_O2.onnx -onnx/model_qint8_avx512_vnni.onnx -onnx/model_quantized.onnx voices/a.bin")
        self.check("encoder.onnx -encoder.int8.onnx decoder_fp16.onnx -decoder_q4.onnx")

    def test_gguf_has_one_quantization(self) -> None:
        self.check("-m.Q8_0.gguf m.Q4_K_M-1-of-2.gguf m.Q4_K_M-2-of-2.gguf mmproj-F16.gguf -mmproj-BF16.gguf")
        self.check("m.Q8_0.gguf")

    def test_patterns_choose_the_weights(self) -> None:
        self.check("config.json -model.safetensors -onnx/model.onnx onnx/model_q4.onnx onnx/model_q4.onnx_data", "*q4.onnx")
        self.check("voices.json en/a/a.onnx en/a/a.onnx.json -en/b/b.onnx -en/b/b.onnx.json -en/b/samples/b.mp3", "en/a/")
        self.check("tokenizer.json -model.safetensors", "tokenizer.json")
        self.check("model.safetensors pytorch_model.bin chart.png", "*")

    def test_an_open_choice_or_an_unmatched_pattern_is_refused(self) -> None:
        for listing in "m.Q2_K.gguf m.Q8_0.gguf", "ggml-base.bin ggml-tiny.bin", "cpu/model.onnx cuda/model.onnx":
            self.assertRaisesRegex(PROGRAM["Refused"], f"several versions.*{listing.replace(' ', ', ')}", self.check, listing)
        self.assertRaisesRegex(PROGRAM["Refused"], "no file matches b; it has a.gguf", self.check, "a.gguf", "b")


class Answered(Exception):
    def __init__(self, status: int, headers: dict[str, str]) -> None:
        self.response = SimpleNamespace(status_code=status, headers=headers)


class Downloads(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.sleep = self.enterContext(mock.patch("time.sleep"))
        self.hub = mock.Mock()
        self.enterContext(mock.patch.dict(sys.modules, huggingface_hub=self.hub))
        self.model = PROGRAM["Model"]("a/b\n")

    def test_a_429_is_tried_again_when_the_hub_says(self) -> None:
        wrapped = OSError()
        wrapped.__cause__ = Answered(429, {"RateLimit": '"api";r=0;t=30'})
        past = Answered(429, {"Retry-After": "Mon, 01 Jan 2024 00:00:00 GMT"})
        self.hub.model_info.side_effect = [Answered(429, {"Retry-After": "7"}), wrapped, Answered(429, {"Retry-After": "soon"}), past, "listing"]
        self.assertEqual(self.model.patiently("model_info"), "listing")
        self.assertEqual([call.args[0] for call in self.sleep.call_args_list], [7, 31, 8, 1])

    def test_the_tries_end(self) -> None:
        for error, raised, tries in ((Answered(404, {}), Answered, 1), (Answered(429, {"Retry-After": "3600"}), PROGRAM["Refused"], 1),
                                     (Answered(429, {"Retry-After": "0"}), PROGRAM["Refused"], PROGRAM["TRIES_MAX"])):
            self.hub.model_info = mock.Mock(side_effect=error)
            self.assertRaises(raised, self.model.patiently, "model_info")
            self.assertEqual(self.hub.model_info.call_count, tries)

    def test_a_small_disk_holds_one_file_at_a_time_while_digests_are_taken(self) -> None:
        present = []

        def download(name: str, path: str, revision: str, local_dir: pathlib.Path) -> None:
            local_dir.mkdir(parents=True, exist_ok=True)
            (local_dir / path).write_text(path)
            present.append([each.name for each in local_dir.iterdir()])

        names = "a.pt", "b.pt"
        self.hub.hf_hub_download = download
        self.hub.model_info.return_value = SimpleNamespace(sha="c" * 64, siblings=[SimpleNamespace(rfilename=name, size=4, lfs=None) for name in names])
        with mock.patch("shutil.disk_usage", return_value=SimpleNamespace(free=8)):
            section = self.model.resolve()
        self.assertEqual(present, [[name] for name in names])
        self.assertEqual(section.splitlines()[-2:], [f"  content 4 {hashlib.sha256(name.encode()).hexdigest()} {name}" for name in names])

    def test_a_hub_cannot_move_a_locked_commit(self) -> None:
        self.hub.model_info.return_value = SimpleNamespace(sha="d" * 40, siblings=[])
        self.assertRaisesRegex(PROGRAM["Refused"], "locked commit", PROGRAM["Model"](f"a/b\n  commit {'c' * 40}\n").resolve)


if __name__ == "__main__":
    unittest.main()
