import numpy
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

NAME = "Xenova/all-MiniLM-L6-v2"
tokenizer = Tokenizer.from_file(hf_hub_download(NAME, "tokenizer.json"))
session = onnxruntime.InferenceSession(hf_hub_download(NAME, "onnx/model.onnx"))


def handle(texts):
    ids = numpy.array([each.ids for each in tokenizer.encode_batch(texts)])
    return session.run(None, {"input_ids": ids, "attention_mask": (ids != 0).astype("int64"), "token_type_ids": 0 * ids})[0][:, 0].tolist()
