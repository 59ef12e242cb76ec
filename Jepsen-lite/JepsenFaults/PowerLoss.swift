/// Simulates the effect of a power loss on a node's files.
///
/// If a process is only killed, everything it wrote survives in the page cache. In a power loss,
/// unsynced data may be lost entirely or in part. `apply` rolls the files of a dead process back to
/// a state that a real power loss could have left.
package enum PowerLoss {
  /// The effect of a power loss on unsynced writes.
  ///
  /// The modes also apply to directory operations (create, rename, remove) that no directory sync
  /// has made durable. `loseAll` undoes all of them. The other modes undo a random suffix.
  package enum Mode: String, Hashable, Sendable, CaseIterable {
    /// All unsynced writes are lost.
    case loseAll
    /// In each file, a prefix of the writes survives, the next write is torn at a sector boundary
    /// or at any byte, and the rest are lost. A file with a torn end is either shorter or padded
    /// with zeros to its full length.
    case tornTail
    /// Each 512-byte sector independently survives or is lost, as on a disk that reorders writes.
    case reordered
  }
}

/// Describes the data that a simulated power loss discarded, as evidence that it took effect.
package struct PowerLossReport: Hashable, Sendable, CustomStringConvertible {
  package var mode: PowerLoss.Mode
  package var seed: UInt64
  /// Numbers of file changes and of directory operations that were not durable.
  package var pendingWrites = 0
  package var pendingNames = 0
  /// The non-durable changes that were discarded, entirely or in part.
  package var writesDropped = 0
  package var bytesDropped = 0
  package var namesDropped = 0
  /// Paths of the files that the power loss affected, relative to the data directory. Lost writes
  /// to an unlinked file are listed as "(removed)".
  package var files: [String] = []
  /// Descriptions of the torn writes: file, offset, and surviving bytes out of the total.
  package var torn: [String] = []
  /// Reasons why the simulation may be inexact. If there are none, a real power loss could have had
  /// this result.
  package var caveats: [String] = []

  init(mode: PowerLoss.Mode, seed: UInt64) {
    self.mode = mode
    self.seed = seed
  }

  /// Whether any data was lost.
  package var tookEffect: Bool { writesDropped > 0 || namesDropped > 0 }

  package var description: String {
    var text =
      "\(bytesDropped) unsynced bytes dropped from \(writesDropped) writes,"
      + " \(namesDropped) directory operations rolled back"
    if !torn.isEmpty { text += ", torn writes: \(torn.joined(separator: ", "))" }
    if !files.isEmpty { text += "; affected files: \(files.joined(separator: ", "))" }
    if !caveats.isEmpty { text += "; simulation inexact: \(caveats.joined(separator: ", "))" }
    return text
  }
}
