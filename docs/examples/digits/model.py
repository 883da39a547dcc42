"""Recognizes a handwritten digit in an image of 8 by 8 pixels."""

from typing import Any

import numpy
from sklearn.datasets import load_digits
from sklearn.ensemble import RandomForestClassifier

INK = {" ": 0, ".": 4, "+": 10, "#": 16}


class Classifier:
    def __init__(self) -> None:
        """Runs while the function loads, so the memory snapshot holds the trained model."""
        pixels, labels = load_digits(return_X_y=True)
        self.forest = RandomForestClassifier(n_estimators=200, random_state=0).fit(pixels, labels)

    def predict(self, rows: list[str], top: int = 1) -> list[dict[str, Any]]:
        if len(rows) != 8 or any(len(row) != 8 or not set(row) <= set(INK) for row in rows):
            raise ValueError(f"rows must be 8 strings, each of 8 characters out of {''.join(INK)!r}")
        scores = self.forest.predict_proba([[INK[pixel] for row in rows for pixel in row]])[0]
        return [{"digit": digit, "score": round(scores[digit], 2)} for digit in numpy.argsort(-scores)[:top]]
