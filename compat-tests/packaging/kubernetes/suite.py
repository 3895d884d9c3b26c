"""The Helm chart on Kubernetes' own control plane, with a stand-in for the kubelet that runs Ottla. It takes root.

    suite.py [--full] [CASE...]

Everything runs in namespaces of this program, whose network leads nowhere else, and ends with it.
"""

import os
import subprocess
import sys
import threading
import traceback
from pathlib import Path

import release
from harness import toolchain
from harness.cases import listed_cases, run_cases
from harness.report import Report, Unavailable

HERE = Path(__file__).resolve().parent
PACKAGES = ["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "kubernetes-helm=4.2.0", "etcd=3.4.16"]
NAMESPACES = ["unshare", "--net", "--mount-proc", "--pid", "--fork", "--kill-child"]


def main() -> int:
    if os.getpid() == 1:
        threading.excepthook = end_at_once
        os.umask(0o022)  # pods are not root
        release.cluster()
        return run_cases(*listed_cases(HERE, "cases_*.py"))
    report = Report()
    with report.check("tools"):
        if sys.platform != "linux" or os.geteuid() != 0 or subprocess.run([*NAMESPACES, "true"]).returncode != 0:
            raise Unavailable("it takes root and namespaces")
        os.environ["OTTLA_KUBERNETES_BIN"] = str(toolchain.conda_programs("kubernetes", *PACKAGES))
        os.execvp("unshare", [*NAMESPACES, sys.executable, *sys.argv])
    return report.exit_code()


def end_at_once(failure: threading.ExceptHookArgs) -> None:
    """Without one of its threads the stand-in is broken, and every case would only wait for its limit."""
    traceback.print_exception(failure.exc_value)
    print(f"check stand-in failed {failure.exc_value!r}", flush=True)
    os._exit(1)


if __name__ == "__main__":
    sys.exit(main())
