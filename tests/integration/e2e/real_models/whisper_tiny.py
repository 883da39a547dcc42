import numpy
import torch
from transformers import WhisperForConditionalGeneration, WhisperProcessor

processor = WhisperProcessor.from_pretrained("openai/whisper-tiny")
model = WhisperForConditionalGeneration.from_pretrained("openai/whisper-tiny")


@torch.no_grad()
def handle(hertz):
    sound = numpy.sin(numpy.arange(16000) * 2 * numpy.pi * hertz / 16000)
    features = processor(sound, sampling_rate=16000, return_tensors="pt").input_features
    return [model.generate(features, max_new_tokens=8)[0].tolist(), model.get_encoder()(features)[0][0, 0].tolist()]
