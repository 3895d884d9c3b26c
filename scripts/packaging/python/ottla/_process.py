"""The process of `ottla dev`: its start, its log and its end."""

from __future__ import annotations

import atexit
import json
import os
import selectors
import shutil
import subprocess
import tempfile
import threading
from typing import Any

from ._error import OttlaError

PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "bin", "ottla")
STOP_TIMEOUT_S = 10


class Process:
    """One `ottla dev`. It ends with the process that started it, and only that process can stop it."""

    def __init__(self, arguments: list[str]) -> None:
        self._owner = os.getpid()
        self._lock = threading.Lock()
        self._data_dir: str | None = None
        self._final_log: str | None = None
        # A file without a name never fills up as a pipe does, and no crash leaves it behind.
        self._log = tempfile.TemporaryFile()
        command = [PROGRAM, "dev", "--free-ports", "--json", f"--exit-with-parent={self._owner}", *arguments]
        try:
            # In a session of its own, the broker outlives a SIGKILL of our process group and removes its directory.
            self._child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self._log,
                                           start_new_session=True)
        except OSError as error:
            self._log.close()
            raise OttlaError(f"ottla dev did not start: {error}") from None
        atexit.register(self.stop)

    def wait_until_ready(self, timeout_s: float) -> dict[str, Any]:
        """Returns the addresses that the broker prints."""
        stdout = self._child.stdout
        assert stdout
        with selectors.DefaultSelector() as selector:
            selector.register(stdout, selectors.EVENT_READ)
            if not selector.select(timeout_s):
                raise OttlaError(f"ottla dev was not ready within timeout_s={timeout_s}\n{self.log()}".strip())
        line = stdout.readline()
        if not line:
            self._child.wait()
            raise OttlaError(f"ottla dev did not start: {self.log().strip()}")
        addresses: dict[str, Any] = json.loads(line)
        self._data_dir = addresses["data_dir"]
        return addresses

    def log(self) -> str:
        with self._lock:
            return self._read_log() if self._final_log is None else self._final_log

    def stop(self) -> None:
        if os.getpid() != self._owner:
            return
        with self._lock:
            if self._final_log is not None:
                return
            self._child.terminate()
            try:
                # The end of stdout shows the broker's end at once; `wait` with a timeout looks only every 50 ms.
                self._child.communicate(timeout=STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                self._child.kill()
                self._child.communicate()
            # A broker that was killed has left its directory.
            if self._data_dir:
                shutil.rmtree(self._data_dir, ignore_errors=True)
            self._final_log = self._read_log()
            self._log.close()
        atexit.unregister(self.stop)

    def _read_log(self) -> str:
        # The broker writes at the position of this file, so reading must not move it.
        file = self._log.fileno()
        text = os.pread(file, os.fstat(file).st_size, 0).decode(errors="replace")
        code = self._child.poll() or 0
        return f"{text}ottla dev was killed by signal {-code}\n" if code < 0 else text
