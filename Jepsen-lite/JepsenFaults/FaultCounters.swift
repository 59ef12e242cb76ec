internal import FaultControl

/// Counters of the fault library in a node's process. They prove that a fault took effect.
package struct FaultCounters: Hashable, Sendable {
  /// Number of this node's processes that have loaded the library and claimed the control file.
  package var loads: UInt64
  package var writes: UInt64
  package var bytesWritten: UInt64
  /// File syncs that were performed and succeeded.
  package var syncs: UInt64
  package var directorySyncs: UInt64
  /// Directory entries that were created, renamed or removed.
  package var nameChanges: UInt64
  /// Syncs that failed with an injected EIO.
  package var syncsFailed: UInt64
  /// Syncs that reported success without being performed.
  package var syncsLied: UInt64
  /// Writes, allocations and creations that a simulated full disk shortened or rejected.
  package var spaceRefusals: UInt64
  /// Number of delayed writes and syncs, and the total time that they were delayed or stalled.
  package var delays: UInt64
  package var delayNanoseconds: UInt64
  /// Number of calls currently blocked by a stall, and the total number ever blocked.
  package var stalledNow: UInt64
  package var stalls: UInt64
  package var reads: UInt64
  package var readsFlipped: UInt64
  package var readsDelayed: UInt64
  package var wallReads: UInt64
  package var monotonicReads: UInt64
  /// Reads of the wall clock, `CLOCK_MONOTONIC` or `CLOCK_BOOTTIME` while any clock fault was
  /// active.
  package var clockReadsChanged: UInt64
  /// Waits whose timeout or deadline was recomputed during a clock fault, even if it stayed the
  /// same.
  package var waitsChanged: UInt64
  /// This counter and the next three count file changes that the undo journal could not track. A
  /// simulated power loss may be inexact unless all four are zero.
  package var journalOverflows: UInt64
  package var sharedMappings: UInt64
  package var untrackedWrites: UInt64
  package var untrackedNames: UInt64
  /// Bytes in use in the undo journal, which records unsynced changes for a simulated power loss.
  package var journalBytes: UInt64
  package var compactions: UInt64
  /// For tests: number of file operations (open, read, write, sync, directory operations) by the
  /// thread passed to `FaultHandle.watch`.
  package var watchedCalls: UInt64

  init(_ control: ControlFile) {
    loads = control[FAULT_LOADS]
    writes = control[FAULT_WRITES]
    bytesWritten = control[FAULT_BYTES_WRITTEN]
    syncs = control[FAULT_SYNCS]
    directorySyncs = control[FAULT_DIRECTORY_SYNCS]
    nameChanges = control[FAULT_NAME_CHANGES]
    syncsFailed = control[FAULT_SYNCS_FAILED]
    syncsLied = control[FAULT_SYNCS_LIED]
    spaceRefusals = control[FAULT_SPACE_REFUSALS]
    delays = control[FAULT_DELAYS]
    delayNanoseconds = control[FAULT_DELAY_TOTAL_NS]
    stalledNow = control[FAULT_STALLED_NOW]
    stalls = control[FAULT_STALLS]
    reads = control[FAULT_READS]
    readsFlipped = control[FAULT_READS_FLIPPED]
    readsDelayed = control[FAULT_READS_DELAYED]
    wallReads = control[FAULT_WALL_READS]
    monotonicReads = control[FAULT_MONOTONIC_READS]
    clockReadsChanged = control[FAULT_CLOCK_READS_CHANGED]
    waitsChanged = control[FAULT_WAITS_CHANGED]
    journalOverflows = control[FAULT_JOURNAL_OVERFLOWS]
    sharedMappings = control[FAULT_SHARED_MAPPINGS]
    untrackedWrites = control[FAULT_UNTRACKED_WRITES]
    untrackedNames = control[FAULT_UNTRACKED_NAMES]
    journalBytes = control[FAULT_JOURNAL_BYTES]
    compactions = control[FAULT_COMPACTIONS]
    watchedCalls = control[FAULT_WATCHED_CALLS]
  }

  /// Descriptions of the file changes that the undo journal could not track. If there are none, a
  /// simulated power loss is exact.
  package var caveats: [String] {
    var found: [String] = []
    if journalOverflows > 0 { found.append("the undo journal was full \(journalOverflows) times") }
    if sharedMappings > 0 {
      found.append("\(sharedMappings) writable shared mappings bypassed the undo journal")
    }
    if untrackedWrites > 0 { found.append("\(untrackedWrites) writes bypassed the undo journal") }
    if untrackedNames > 0 {
      found.append("\(untrackedNames) directory operations bypassed the undo journal")
    }
    return found
  }
}

/// The last value that a process read from each clock during a clock fault, with the real time at
/// that moment. Values are zero until the first such read.
package struct ClockReading: Hashable, Sendable {
  package var wallShown: UInt64
  package var wallReal: UInt64
  package var monotonicShown: UInt64
  package var monotonicReal: UInt64
  package var bootShown: UInt64
  package var bootReal: UInt64

  init(_ control: ControlFile) {
    wallShown = control[FAULT_LAST_WALL_SHOWN]
    wallReal = control[FAULT_LAST_WALL_REAL]
    monotonicShown = control[FAULT_LAST_MONOTONIC_SHOWN]
    monotonicReal = control[FAULT_LAST_MONOTONIC_REAL]
    bootShown = control[FAULT_LAST_BOOT_SHOWN]
    bootReal = control[FAULT_LAST_BOOT_REAL]
  }

  /// Offset of the process's last skewed wall clock reading from real time, as evidence of a clock
  /// fault.
  package var wallOffsetNanoseconds: Int64 { Int64(bitPattern: wallShown &- wallReal) }
  package var monotonicOffsetNanoseconds: Int64 {
    Int64(bitPattern: monotonicShown &- monotonicReal)
  }
  package var bootOffsetNanoseconds: Int64 { Int64(bitPattern: bootShown &- bootReal) }
}
