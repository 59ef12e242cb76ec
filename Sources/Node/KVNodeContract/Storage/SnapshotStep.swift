package import KVBase
package import KVState

/// Identifies one snapshot transfer, outgoing or incoming. A node never reuses an ID.
package struct TransferID: Hashable, Comparable, Sendable {
  package var rawValue: UInt64
  package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// The result of a snapshot transfer step that the driver has executed.
package enum SnapshotStep: Sendable {
  /// The snapshot is open. The status describes its contents.
  case opened(GroupStatus)
  /// A chunk of the snapshot and the cursor of the next chunk. `next` is `nil` for the last chunk.
  case chunk(Bytes, next: Bytes?)
  /// An installation step completed. `problem` is the reason if the chunk was rejected, otherwise
  /// `nil`.
  case stepDone(problem: String?)
  /// The installation has ended. With a status, the snapshot is complete and durable. `nil` means
  /// that the snapshot was incomplete.
  case installed(GroupStatus?)
  /// Some rows of a quarantined replica are saved, and more follow at this cursor.
  case rowsSaved(next: Bytes)
}
