"""The command `ottla`, also as `python -m ottla`: this process becomes the packed program."""

import os
import sys

from ._process import PROGRAM


def main() -> None:
    os.execv(PROGRAM, [PROGRAM, *sys.argv[1:]])


if __name__ == "__main__":
    main()
