"""The Helm chart on Kubernetes' own control plane, with a stand-in for the kubelet that runs Ottla. It takes root.

    suite.py PYTEST_COMMAND...

This launcher runs pytest in new namespaces, whose network leads nowhere else. Everything in them ends with pytest.
"""

import os
import subprocess
import sys

from harness import toolchain
from harness.report import Report, Unavailable

PACKAGES = ["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "kubernetes-helm=4.2.0", "etcd=3.4.16"]
NAMESPACES = ["unshare", "--net", "--mount-proc", "--pid", "--fork", "--kill-child"]


def main() -> int:
    report = Report()
    with report.check("tools"):
        if sys.platform != "linux" or os.geteuid() != 0 or subprocess.run([*NAMESPACES, "true"]).returncode != 0:
            raise Unavailable("it takes root and namespaces")
        os.environ["OTTLA_KUBERNETES_BIN"] = str(toolchain.conda_programs("kubernetes", *PACKAGES))
        os.execvp("unshare", [*NAMESPACES, *sys.argv[1:]])
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
