"""A model of $MODEL_MIB on the GPU, whose weights depend on the function's name. It answers with that name if they are intact."""

import os
import random

from driver import WORDS, Driver

NAME, SIZE = os.environ.get("SKEP_FUNCTION", "model"), int(os.environ["MODEL_MIB"]) << 20
WEIGHTS = random.Random(NAME).sample(range(2**32), WORDS)

cuda = Driver().start()
weights, scratch = cuda.allocate(SIZE), cuda.allocate(4 * WORDS)
places = [weights, weights + SIZE // 2, weights + SIZE - 4 * WORDS]
for place in places:
    cuda.upload(place, WEIGHTS)


def handle(payload=None):
    cuda.enter()
    if payload == "poison":
        cuda.launch("poison", scratch)
    cuda.check_kernel(scratch, WEIGHTS)
    return NAME if all(cuda.download(place) == WEIGHTS for place in places) else "damaged weights"
