/// An error from the log or the state store. Every error except `.compacted` stops the node.
package enum StorageError: Error, Hashable, Sendable, CustomStringConvertible {
  /// An operating system or library call failed. The text names the operation and the error.
  case io(String)
  /// A record is corrupt and valid data follows it. The text gives the location and the defect.
  case damaged(String)
  /// The directory belongs to another node, cluster or format. It was not modified.
  case foreign(String)
  /// The requested entries have been compacted away.
  case compacted
  /// An invalid call, such as appending entries with a gap. This is a bug in the caller.
  case misuse(String)

  package var description: String {
    switch self {
    case .io(let text), .damaged(let text), .foreign(let text), .misuse(let text): text
    case .compacted: "the requested log entries have been compacted"
    }
  }
}
