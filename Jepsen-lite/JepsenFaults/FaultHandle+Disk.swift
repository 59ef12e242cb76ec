internal import FaultControl
internal import Glibc

/// Disk faults. `pattern` limits a fault to the paths that contain it, such as `/log/` or `.sst`.
/// An empty pattern matches every file in the node's data directory.
extension FaultHandle {
  /// Makes the next `count` syncs fail with EIO. The file writes that they cover never become
  /// durable.
  package func failSyncs(_ count: Int, of pattern: String = "") {
    control.set(FAULT_PATTERN_SYNC, pattern)
    control[FAULT_SYNC_FAILURES] = UInt64(count)
  }

  /// Makes syncs report success without syncing, like a faulty disk or a program that omits the
  /// sync. For tests: shows that a power loss discards unsynced data.
  package func lieAboutSyncs(_ lies: Bool, of pattern: String = "") {
    control.set(FAULT_PATTERN_LIE, pattern)
    control[FAULT_SYNC_LIES] = lies ? 1 : 0
  }

  /// Allows `bytes` more bytes to be written, after which writes fail with ENOSPC.
  ///
  /// - Parameter countsOverwrites: If true, overwrites also consume space, as on a copy-on-write
  ///   file system. Otherwise only writes that grow a file consume space, so a preallocated file
  ///   can still be filled.
  package func limitSpace(
    toBytes bytes: Int, of pattern: String = "", countsOverwrites: Bool = false
  ) {
    control.set(FAULT_PATTERN_SPACE, pattern)
    control[FAULT_SPACE_LEFT] = UInt64(bytes)
    control[FAULT_SPACE_MODE] = countsOverwrites ? 2 : 1
  }

  package func freeSpace() { control[FAULT_SPACE_MODE] = 0 }

  /// Delays each write and each sync by the given time plus up to `jitter`. Zero delays end the
  /// fault.
  package func slowDisk(
    writeMicroseconds write: Int, syncMicroseconds sync: Int, jitterMicroseconds jitter: Int = 0,
    of pattern: String = ""
  ) {
    control.set(FAULT_PATTERN_SLOW, pattern)
    control[FAULT_DELAY_JITTER_NS] = UInt64(jitter) * 1000
    control[FAULT_WRITE_DELAY_NS] = UInt64(write) * 1000
    control[FAULT_SYNC_DELAY_NS] = UInt64(sync) * 1000
  }

  /// Blocks every sync (and every write, if `includesWrites`) until the given time has elapsed or
  /// `endStall()` is called. The path pattern is shared with `slowDisk`; the last call sets it.
  package func stall(
    forMilliseconds length: Int, includesWrites: Bool = false, of pattern: String = ""
  ) {
    control.set(FAULT_PATTERN_SLOW, pattern)
    let until = RealClock.monotonic() + UInt64(length) * 1_000_000
    control[FAULT_SYNC_STALL_UNTIL] = until
    control[FAULT_WRITE_STALL_UNTIL] = includesWrites ? until : 0
  }

  package func endStall() {
    control[FAULT_SYNC_STALL_UNTIL] = 0
    control[FAULT_WRITE_STALL_UNTIL] = 0
  }

  /// Flips one bit in the data returned by a read, with a probability of `perMillion` in a million.
  /// 0 ends the fault.
  package func flipReads(perMillion: Int, of pattern: String = "") {
    control.set(FAULT_PATTERN_READ, pattern)
    control[FAULT_READ_FLIPS_PPM] = UInt64(perMillion)
  }

  /// Delays each file read. 0 ends the fault. The path pattern is shared with `flipReads`; the last
  /// call sets it.
  package func delayReads(byMicroseconds delay: Int, of pattern: String = "") {
    control.set(FAULT_PATTERN_READ, pattern)
    control[FAULT_READ_DELAY_NS] = UInt64(delay) * 1000
  }

  package func healDisk() {
    control[FAULT_SYNC_FAILURES] = 0
    control[FAULT_SYNC_LIES] = 0
    freeSpace()
    slowDisk(writeMicroseconds: 0, syncMicroseconds: 0)
    endStall()
    flipReads(perMillion: 0)
    delayReads(byMicroseconds: 0)
  }
}
