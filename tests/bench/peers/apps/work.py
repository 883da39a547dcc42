"""The work that every system serves. The benchmark edits VERSION."""

import io
import os

VERSION = 1
TOKENS = 1000
BATCH_MAX = 16
# A request computes on one thread. Each system may use all CPUs for concurrent requests, as Skep does by default.
THREADS = os.cpu_count()


def answer(value):
    return {"value": value, "replica": os.environ.get("SKEP_INSTANCE") or str(os.getpid()), "version": VERSION}


async def tokens():
    for number in range(TOKENS):
        yield f"token{number}\n"


def pack(array):
    import numpy

    file = io.BytesIO()
    numpy.save(file, array)
    return file.getvalue()


def unpack(data):
    import numpy

    return numpy.load(io.BytesIO(data))


def load_onnx(folder):
    import numpy
    import onnxruntime
    import tokenizers

    tokenizer = tokenizers.Tokenizer.from_file(f"{folder}/tokenizer.json")
    tokenizer.padding = tokenizers.Padding()
    tokenizer = tokenizer.compile()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    session = onnxruntime.InferenceSession(f"{folder}/onnx/model.onnx", options, ["CPUExecutionProvider"])

    def encode(texts):
        encoded = tokenizer.encode_batch(texts)
        ids, mask = numpy.array([e.ids for e in encoded]), numpy.array([e.attention_mask for e in encoded])
        states = session.run(None, {"input_ids": ids, "attention_mask": mask, "token_type_ids": 0 * ids})[0]
        sums = (states * mask[:, :, None].astype("float32")).sum(1)
        return sums / numpy.linalg.norm(sums, axis=1, keepdims=True)

    return encode


def load_torch(folder):
    from sentence_transformers import SentenceTransformer

    model = SentenceTransformer(folder)
    return lambda texts: model.encode(texts, show_progress_bar=False)


class Model:
    """all-MiniLM-L6-v2, in the format that lies beside the code."""

    def __init__(self):
        folder = os.path.join(os.path.dirname(os.path.abspath(__file__)), "model")
        self.encode = (load_onnx if os.path.isdir(f"{folder}/onnx") else load_torch)(folder)
        self.encode(["warm up"])

    def embed(self, texts):
        return [answer(vector) for vector in self.encode(texts).tolist()]
