"""The seed of a suite's random choices: 1, unless `run.py --seed` or `OTTLA_TEST_SEED` gives another."""

import os
import random

SEED = int(os.environ.get("OTTLA_TEST_SEED") or 1)
SEEDED = random.Random(SEED)
