package import KVBase
package import KVLog

/// The node's log on a real disk. `directory` is the `log` subdirectory of the data directory.
///
/// A log is created once, by `create`, and is only opened after that. A missing log is never
/// silently recreated, because it held votes and acknowledged entries.
package typealias FileLog = SegmentLog<PosixDirectory>

extension SegmentLog where Directory == PosixDirectory {
  /// Whether the directory contains a log.
  /// For tests: checks the directory's state after an interrupted `create`.
  package static func isPresent(directory: String) throws(StorageError) -> Bool {
    guard Files.exists(directory) else { return false }
    return try isPresent(in: PosixDirectory(directory))
  }

  package static func create(
    directory: String, nodeID: NodeID, creationDigest: UInt64,
    options: LogOptions = .randomlySalted
  ) throws(StorageError) -> FileLog {
    try Files.makeDirectory(directory)
    return try create(
      in: PosixDirectory(directory),
      identity: LogIdentity(node: nodeID, creationDigest: creationDigest), options: options)
  }

  /// Opens an existing log. Throws `.foreign` if the log has another node ID, creation digest or
  /// format, and `.damaged` if it is corrupt. In both cases the files are left unchanged.
  package static func open(
    directory: String, nodeID: NodeID, creationDigest: UInt64,
    options: LogOptions = .randomlySalted
  ) throws(StorageError) -> FileLog {
    try open(
      in: PosixDirectory(directory),
      identity: LogIdentity(node: nodeID, creationDigest: creationDigest), options: options)
  }
}

extension LogOptions {
  /// The production options: 16 MiB segments, and a random seed for the checksum salts so that
  /// clients cannot predict them.
  package static var randomlySalted: LogOptions {
    LogOptions(saltSeed: UInt64.random(in: .min ... .max))
  }
}
