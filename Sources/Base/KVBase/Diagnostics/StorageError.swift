/// An error from the log or the state store. Most errors stop the node. `.compacted` does not, and
/// `.damaged` for a received snapshot only rejects that snapshot.
package enum StorageError: Error, Hashable, Sendable, CustomStringConvertible {
  /// An operating system or library call failed. The text names the operation and the error.
  case io(String)
  /// Stored or received data is corrupt or missing. The text gives the location and the defect.
  case damaged(String)
  /// This node may not use the directory: for example, it is in use, or it belongs to another node,
  /// cluster or format.
  case foreign(String)
  /// The requested entries have been compacted away.
  case compacted
  /// An invalid call, such as appending entries with a gap. This is a bug in the caller.
  case misuse(String)

  package static func deleted(_ path: String) -> StorageError {
    .damaged("\(path) was deleted while the node was running: \(DirectoryAdvice.lostData)")
  }

  /// Whether a write failed with ENOSPC or EDQUOT. RocksDB reports them only as text.
  package var isOutOfSpace: Bool {
    guard case .io(let text) = self else { return false }
    return text.contains("No space left on device") || text.contains("Disk quota exceeded")
  }

  /// The description, followed by the remedy for a full disk, or for damaged data unless it already
  /// has a remedy.
  package var withRemedy: String {
    if isOutOfSpace {
      return "\(description): the disk is full, but no data is lost; free or add disk space "
        + "without deleting files in the data directory, then start the node again"
    }
    guard case .damaged(let text) = self,
      !DirectoryAdvice.allCases.contains(where: { text.contains($0.description) })
    else { return description }
    return "\(text): \(DirectoryAdvice.lostData)"
  }

  package var description: String {
    switch self {
    case .io(let text), .damaged(let text), .foreign(let text), .misuse(let text): text
    case .compacted: "the requested log entries have been compacted"
    }
  }
}
