"""The Testcontainers libraries start the image's scripts through a stand-in for the Docker Engine API. Requires root.

    suite.py PYTEST_COMMAND...

This launcher runs pytest in new namespaces, whose network leads nowhere else. Everything in them ends with pytest.
"""

import os
import subprocess
import sys

from harness.report import Report, Unavailable

NAMESPACES = ["unshare", "--net", "--mount-proc", "--pid", "--fork", "--kill-child"]


def main() -> int:
    report = Report()
    with report.check("namespaces"):
        if sys.platform != "linux" or os.geteuid() != 0 or subprocess.run([*NAMESPACES, "true"]).returncode != 0:
            raise Unavailable("it takes root and namespaces")
        os.execvp("unshare", [*NAMESPACES, *sys.argv[1:]])
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
