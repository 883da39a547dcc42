import onnxruntime
from huggingface_hub import hf_hub_download
from transformers import AutoTokenizer

NAME = "Xenova/all-MiniLM-L6-v2"
tokenizer = AutoTokenizer.from_pretrained(NAME)
session = onnxruntime.InferenceSession(hf_hub_download(NAME, "onnx/model.onnx"))


def handle(texts):
    inputs = tokenizer(texts, padding="max_length", max_length=128, return_tensors="np", return_token_type_ids=True)
    return session.run(None, dict(inputs))[0][:, 0].tolist()
