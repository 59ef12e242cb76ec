internal import CRocksDB
internal import KVBase

/// Converts errors of the RocksDB C API, which are strings that the caller must free.
enum RocksError {
  /// Calls `body` with an error out-pointer, and throws if `body` sets it.
  static func check<Value>(
    _ what: StaticString, _ body: (UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>) -> Value
  ) throws(StorageError) -> Value {
    var message: UnsafeMutablePointer<CChar>?
    let value = unsafe body(&message)
    if let text = unsafe take(message) { throw failure(what, text) }
    return value
  }

  /// Returns the error for a failed call. It is never `.damaged`, which would make the driver blame
  /// a received snapshot for the damage in this node's files.
  static func failure(_ what: StaticString, _ text: String) -> StorageError {
    let remedy = text.contains("Corruption:") ? ": \(DirectoryAdvice.lostData)" : ""
    return .io("RocksDB \(what): \(text)\(remedy)")
  }

  /// Converts an error message to a `String` and frees the C string.
  static func take(_ message: UnsafeMutablePointer<CChar>?) -> String? {
    guard let message = unsafe message else { return nil }
    let text = unsafe String(cString: message)
    unsafe rocksdb_free(message)
    return text
  }

  /// Whether `text` is an error that a memory-only read returns when it would have to read a file.
  static func isIncomplete(_ text: String) -> Bool {
    text.hasPrefix("Result incomplete") || text.hasPrefix("Operation timed out: Deadline")
  }

  /// The C API reports no reason. RocksDB keeps accepting writes only if the reason is a full disk.
  static var compactionFailed: StorageError {
    .io(
      "compaction failed, probably for lack of disk space: free some "
        + "space; the node retries automatically")
  }

  static var compactionCancelled: StorageError { .io("compaction cancelled: the node is stopping") }
}
