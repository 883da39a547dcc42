"""Recognizes a handwritten digit in an image of 8 by 8 pixels."""

from typing import Any

import skep

INK = {" ": 0, ".": 4, "+": 10, "#": 16}
app = skep.App("digits", image=skep.Image.micromamba("3.12").micromamba_install("scikit-learn"))


@app.cls(cpu=1, memory=512, enable_memory_snapshot=True, block_network=True)
class Classifier:
    @skep.enter(snap=True)
    def train(self) -> None:
        from sklearn.datasets import load_digits
        from sklearn.ensemble import RandomForestClassifier

        pixels, labels = load_digits(return_X_y=True)
        self.forest = RandomForestClassifier(n_estimators=200, random_state=0).fit(pixels, labels)

    @skep.method()
    def predict(self, rows: list[str], top: int = 1) -> list[dict[str, Any]]:
        if len(rows) != 8 or any(len(row) != 8 or not set(row) <= set(INK) for row in rows):
            raise ValueError(f"rows must be 8 strings, each of 8 characters out of {''.join(INK)!r}")
        scores = self.forest.predict_proba([[INK[pixel] for row in rows for pixel in row]])[0]
        return [{"digit": digit, "score": round(scores[digit], 2)} for digit in (-scores).argsort()[:top]]
