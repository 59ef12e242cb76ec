package import KVBase

/// A log segment file. Any thread may read it; all other operations must come from one thread at a
/// time.
package protocol SegmentFile: AnyObject, Sendable {
  /// The file's size in bytes.
  var size: Int { get }
  /// Reads exactly `count` bytes.
  func read(at offset: Int, count: Int) throws(StorageError) -> Bytes
  /// Overwrites existing bytes or extends the file. The data is not durable until `sync` returns.
  func write(_ bytes: [UInt8], at offset: Int) throws(StorageError)
  /// Makes the contents durable.
  func sync() throws(StorageError)
}

/// The directory that holds a log's files. This is the log's only interface to the operating
/// system. `KVFiles.PosixDirectory` is the real implementation, and `MemoryDirectory` is an
/// in-memory one that can lose unsynced data.
package protocol SegmentDirectory: AnyObject, Sendable {
  associatedtype File: SegmentFile

  /// The path to show in messages.
  var path: String { get }
  func list() throws(StorageError) -> [String]
  func open(_ name: String) throws(StorageError) -> File
  /// Creates a file of `size` zero bytes and makes its contents durable.
  func create(_ name: String, size: Int) throws(StorageError) -> File
  /// Like `create`, but may take longer in order to delay the syncs of other files less.
  func createGently(_ name: String, size: Int) throws(StorageError) -> File
  func rename(_ name: String, to newName: String) throws(StorageError)
  func remove(_ name: String) throws(StorageError)
  /// Makes earlier file creations, renames and removals durable.
  func sync() throws(StorageError)
}

extension SegmentDirectory {
  package func createGently(_ name: String, size: Int) throws(StorageError) -> File {
    try create(name, size: size)
  }

  /// Like `create`, but returns `nil` and leaves no partial file if the disk is full.
  func createIfSpace(_ name: String, size: Int, gently: Bool = false) throws(StorageError) -> File?
  {
    do throws(StorageError) {
      return try gently ? createGently(name, size: size) : create(name, size: size)
    } catch {
      guard error.isOutOfSpace else { throw error }
      try? remove(name)
      return nil
    }
  }

  func path(ofSegment sequence: UInt64) -> String {
    "\(path)/\(LogFormat.segmentName(sequence))"
  }
}
