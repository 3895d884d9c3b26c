"""The `ottla` command, also available as `python -m ottla`. It executes the bundled binary."""

import os
import sys

from ._process import PROGRAM


def main() -> None:
    os.execv(PROGRAM, [PROGRAM, *sys.argv[1:]])


if __name__ == "__main__":
    main()
