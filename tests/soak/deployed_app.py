"""The application that applications.py deploys. The retries outlast every disturbance."""

import skep
from built import NAMESPACE, VERSION  # applications.py writes this module for each deploy.

app = skep.App("office")
letters = skep.Dict.from_name("letters", create_if_missing=True)
OPTIONS = {"cpu": 0.05, "memory": 128, "max_containers": 2, "scaledown_window": 10,
           "retries": skep.Retries(max_retries=100, initial_delay=0.2, max_delay=2),
           "manifest": {"limits": {"poison": 100}}}


@app.cls(**OPTIONS)
class Signer:
    title: str = skep.parameter()

    @skep.enter()
    def load(self):
        self.signature = f"{self.title} of {NAMESPACE}"

    @skep.method()
    def sign(self, text):
        return [f"{text}, {self.signature}", VERSION]


@app.function(**OPTIONS)
def write(text):
    """Returns the versions that have taken part."""
    spawned = Signer(title="head").sign.spawn(text)
    signed = [Signer(title="clerk").sign.remote(text), spawned.get()]
    letters[text] = [letter for letter, _ in signed]
    return [VERSION, *(version for _, version in signed)]


@app.function(**OPTIONS)
def read(text):
    return letters.get(text)
