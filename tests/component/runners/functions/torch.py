"""The ways to seed PyTorch's global generator."""

import os
import random


class Generator(random.Random):
    def __init__(self):
        super().__init__(0)
        self.manual_seed(int.from_bytes(os.urandom(8), "little") | 1 << 63)

    def manual_seed(self, seed):
        self.first = seed
        self.seed(seed)


default_generator = Generator()
rand = default_generator.random


def manual_seed(seed):
    default_generator.manual_seed(seed)


def initial_seed():
    return default_generator.first
