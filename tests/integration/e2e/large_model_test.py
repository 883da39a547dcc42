"""A model of 34 GiB from a mock hub, in layers of 16 GiB. Its contents repeat, so only the deployer and the node need space.

SKEP_MODEL_MIB gives another size, with layers in proportion.
"""

import os

from split_model_test import ModelCase


class LargeModel(ModelCase):
    MIB = int(os.environ.get("SKEP_MODEL_MIB", 34 << 10))
    SECONDS = 2400

    def test_it_deploys_and_answers_with_its_contents(self) -> None:
        self.check_download()
