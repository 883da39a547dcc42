import onnxruntime
from huggingface_hub import hf_hub_download
from transformers import AutoTokenizer

NAME = "Xenova/all-MiniLM-L6-v2"
tokenizer = AutoTokenizer.from_pretrained(NAME)
options = onnxruntime.SessionOptions()
options.intra_op_num_threads = 1
session = onnxruntime.InferenceSession(hf_hub_download(NAME, "onnx/model.onnx"), options)


def handle(text: str) -> list[float]:
    inputs = tokenizer([text], return_tensors="np", return_token_type_ids=True)
    return session.run(None, dict(inputs))[0][0].mean(0).tolist()
