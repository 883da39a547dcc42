"""Writes two seconds of a 440 Hz tone to stdout, as a WAV file."""

import math
import struct
import sys
import wave

RATE = 16000

with wave.open(sys.stdout.buffer, "wb") as out:
    out.setparams((1, 2, RATE, 2 * RATE, "NONE", ""))
    out.writeframes(b"".join(struct.pack("<h", int(12000 * math.sin(2 * math.pi * 440 * i / RATE))) for i in range(2 * RATE)))
