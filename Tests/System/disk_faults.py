"""Slows down a node's disk with the fault library of Jepsen-lite, or fills it."""

import os
import shutil
import struct
from pathlib import Path

from System.cluster import Cluster
from System.processes import Command, run

# The words of the control file; see Jepsen-lite/FaultControl/include/fault_control.h.
WORDS = {"SYNC_DELAY_NS": 10, "SYNC_STALL_UNTIL": 12, "DELAYS": 72, "STALLS": 75}
CONTROL_HEADER = struct.pack("<5Q", 0x4B56464C54435452, 3, 0, 0, 256 << 20)
SLOW_PATTERN_OFFSET = 4096 + 3 * 256


class DiskFaults:
    def __init__(self, cluster: Cluster, node: int) -> None:
        self.data, self.undo = cluster.data(node), cluster.folder / f"undo-{node}"
        self.control = cluster.folder / f"control-{node}"

    def prepare(self, library: Path, slow_paths: bytes = b"") -> Command:
        """Return the node's wrapper. The faults affect the paths that contain `slow_paths`."""
        settings = CONTROL_HEADER.ljust(SLOW_PATTERN_OFFSET, b"\0") + slow_paths
        self.control.write_bytes(settings.ljust(8192, b"\0"))
        self.data.mkdir(0o700, exist_ok=True)
        self.undo.mkdir()
        words = ["env", f"LD_PRELOAD={library}", f"JEPSEN_FAULTS_CONTROL={self.control}"]
        return [*words, f"JEPSEN_FAULTS_ROOT={self.data}", f"JEPSEN_FAULTS_UNDO={self.undo}"]

    def set(self, word: str, seconds: float) -> None:
        with self.control.open("r+b", buffering=0) as file:
            os.pwrite(file.fileno(), struct.pack("<Q", int(seconds * 1e9)), 8 * WORDS[word])

    def count(self, word: str) -> int:
        return int(struct.unpack_from("<Q", self.control.read_bytes(), 8 * WORDS[word])[0])


class ResizableDisk:
    """Starts node 1 of a cluster, after any others, on a file system in its own namespace."""

    def __init__(self, cluster: Cluster, mib: int) -> None:
        # A symbolic link below /proc/PID/root would lead out of the namespace.
        self.data = cluster.data(1).resolve()
        self.data.mkdir()
        mount = f'mount -t tmpfs -o size={mib}m tmpfs "$0"; exec "$@"'
        namespace = ("unshare", "--map-root-user", "--mount", "sh", "-ec", mount, self.data)
        cluster.start_node(1, wrapper=namespace)
        cluster.wait_ready()
        self.process = cluster.running[1].pid

    def leave_free(self, mib: int) -> None:
        size = shutil.disk_usage(f"/proc/{self.process}/root{self.data}").used + (mib << 20)
        enter = ("nsenter", "--target", self.process, "--user", "--mount", "--preserve-credentials")
        options = ("--options-mode", "ignore", "-o", f"remount,size={size}")
        run(*enter, "mount", *options, self.data)
