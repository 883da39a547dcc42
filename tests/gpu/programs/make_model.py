"""make_model.py SIZE DIRECTORY: writes a Llama with random weights, and a tokenizer. 1b has 2.3 GB, 8b 16.5 GB, and 32b 63 GB."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import torch
from safetensors.torch import save_file
from tokenizers import Tokenizer, models, pre_tokenizers

SHAPES = {"tiny": (256, 512, 2, 8), "1b": (2048, 8192, 16, 16), "8b": (4096, 14336, 36, 32), "32b": (5120, 27648, 64, 40)}
VOCABULARY, KEY_HEADS = 49152, 8

hidden, inner, layers, heads = SHAPES[sys.argv[1]]
directory = Path(sys.argv[2])
device = "cuda" if torch.cuda.is_available() else "cpu"
keys = KEY_HEADS * hidden // heads
layer = {"self_attn.q_proj": (hidden, hidden), "self_attn.k_proj": (keys, hidden), "self_attn.v_proj": (keys, hidden), "self_attn.o_proj": (hidden, hidden),
         "mlp.gate_proj": (inner, hidden), "mlp.up_proj": (inner, hidden), "mlp.down_proj": (hidden, inner),
         "input_layernorm": (hidden,), "post_attention_layernorm": (hidden,)}
shards = [{"model.embed_tokens.weight": (VOCABULARY, hidden), "lm_head.weight": (VOCABULARY, hidden), "model.norm.weight": (hidden,)}]
shards += [{f"model.layers.{number}.{name}.weight": shape for name, shape in layer.items()} for number in range(layers)]


def write_shard(number):
    generator = torch.Generator(device).manual_seed(number)

    def weights(shape):
        mean = 1 if len(shape) == 1 else 0  # The weights of a norm are near 1.
        return (torch.randn(shape, device=device, dtype=torch.bfloat16, generator=generator) * 0.02 + mean).cpu()

    file = directory / f"model-{number:03}.safetensors"
    save_file({name: weights(shape) for name, shape in shards[number].items()}, file, {"format": "pt"})
    file.chmod(0o644)
    return dict.fromkeys(shards[number], file.name)


def write_json(name, value):
    (directory / name).write_text(json.dumps(value))


directory.mkdir(parents=True, exist_ok=True)
with ThreadPoolExecutor(8) as pool:
    files = {name: file for written in pool.map(write_shard, range(len(shards))) for name, file in written.items()}
write_json("model.safetensors.index.json", {"metadata": {}, "weight_map": files})

tokenizer = Tokenizer(models.WordLevel({f"w{number}": number for number in range(VOCABULARY)}, unk_token="w0"))
tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
tokenizer.save(str(directory / "tokenizer.json"))
write_json("tokenizer_config.json", {"tokenizer_class": "PreTrainedTokenizerFast", "unk_token": "w0", "bos_token": "w1", "eos_token": "w2"})

# Last, since it marks the model as whole.
write_json("config.json", {
    "architectures": ["LlamaForCausalLM"], "model_type": "llama", "hidden_size": hidden, "intermediate_size": inner, "num_hidden_layers": layers,
    "num_attention_heads": heads, "num_key_value_heads": KEY_HEADS, "vocab_size": VOCABULARY, "max_position_embeddings": 8192, "dtype": "bfloat16",
    "bos_token_id": 1, "eos_token_id": 2, "tie_word_embeddings": False})
