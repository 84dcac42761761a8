"""When a virtual machine hands free memory back to its host (free page reporting), as `perf` sees it.

Some hosts serve no disk meanwhile, whatever program has used the memory. Python's standard library only.
"""

import bisect
import signal
import subprocess
import tempfile


class MemoryReports:
    """Records from its making to `stop`. Times are those of `time.monotonic`."""

    def __init__(self) -> None:
        # In memory, so that the recording leaves the disk alone.
        self.folder = tempfile.TemporaryDirectory(dir="/dev/shm")
        self.file = f"{self.folder.name}/perf.data"
        self.starts: list[float] = []
        self.ends: list[float] = []
        self.perf = subprocess.Popen([
            "perf", "record", "--quiet", "--all-cpus", "--clockid", "monotonic", "--output", self.file,
            "--event", "workqueue:workqueue_execute_start,workqueue:workqueue_execute_end"])

    def stop(self) -> None:
        self.perf.send_signal(signal.SIGINT)
        self.perf.wait()
        command = ["perf", "script", "--input", self.file, "--fields", "trace:time,event,trace"]
        start = 0.0
        for line in subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines():
            if not line.endswith("page_reporting_process"):
                continue
            moment = float(line.split(":")[0])
            if "execute_start" in line:
                start = moment
            else:
                self.starts.append(start)
                self.ends.append(moment)
        self.folder.cleanup()

    def overlap(self, start: float, end: float) -> bool:
        index = bisect.bisect_left(self.ends, start)
        return index < len(self.starts) and self.starts[index] <= end
