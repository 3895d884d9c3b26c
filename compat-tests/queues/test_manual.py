"""The `bash` and `python` examples of docs/develop/queues.md, as printed."""

import os
import re
import subprocess
import sys
from pathlib import Path

from harness.waiting import LIMIT_S, until
from harness.web import Site

PAGE = (Path(__file__).resolve().parents[2] / "docs" / "develop" / "queues.md").read_text()


def test_job_queue(site: Site) -> None:
    setup, jobs, inspection = re.findall(r"```bash\n(.*?)```", PAGE, re.DOTALL)
    (program,) = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)
    env = {**os.environ, "OTTLA_PROFILE": str(site.client_properties())}

    def run(script: str) -> str:
        command = ["bash", "-ec", f'ottla() {{ "$OTTLA_BIN" "$@"; }}\n{script}']
        return subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, timeout=LIMIT_S, check=True).stdout

    run(setup)
    log = site.work / "worker.log"
    command = [sys.executable, "-uc", program.replace("localhost:9092", site.bootstrap)]
    with log.open("w") as output, subprocess.Popen(command, stdout=output) as process:
        try:
            run(jobs)
            until("the worker has handled every job", lambda: len(log.read_text().splitlines()) == 5)
            shown = until("the dead letter", lambda: run(inspection), lambda text: "broken" in text.splitlines())
        finally:
            process.kill()
    assert sorted(log.read_text().splitlines()) == [
        "done: remind", "done: welcome", *(f"failed: broken, attempt {attempt}" for attempt in (1, 2, 3))]
    assert "discarded 1 record" in shown and "Delivers to jobs" in shown
