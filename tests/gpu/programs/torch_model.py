"""A handler as users write it: transformers loads $MODEL at the import."""

import hashlib
import os

import torch
from transformers import AutoModelForCausalLM

device = "cuda" if torch.cuda.is_available() else "cpu"
model = AutoModelForCausalLM.from_pretrained(os.environ["MODEL"], dtype=torch.bfloat16).to(device)


@torch.no_grad()
def handle(_=None):
    logits = model(torch.arange(100, 164, device=device)[None]).logits[0, -1].float().cpu()
    return {"device": device, "digest": hashlib.sha256(logits.numpy().tobytes()).hexdigest()[:8]}


handle()  # The first pass loads the kernels.
