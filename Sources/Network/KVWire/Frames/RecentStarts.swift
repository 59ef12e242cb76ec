package import KVBase

/// A record of the most recent times that a node process was started on a data directory. Peers use
/// it to detect a directory that was restored from an old copy. Two copies of a directory share the
/// entries from before the copy was made, but no later ones.
package struct RecentStarts: Hashable, Sendable {
  package struct Start: Hashable, Sendable {
    /// A random number that identifies this process start.
    package var nonce: UInt64
    /// The position at which the node's log ended when the process started.
    package var logEnd: LogPosition
  }

  /// How many times a process has been started on this directory. This is also the number of the
  /// latest process start.
  package private(set) var count: UInt64 = 0
  /// The most recent process starts, oldest first. At most `WireLimits.rememberedStarts` are kept.
  package private(set) var latest: [Start] = []

  package init() {}

  /// Records a new process start. The record must be durable before any other node learns about it.
  package mutating func recordStart(nonce: UInt64, logEnd: LogPosition) {
    if latest.count == WireLimits.rememberedStarts { latest.removeFirst() }
    latest.append(Start(nonce: nonce, logEnd: logEnd))
    count += 1
  }

  /// Whether the directory has lost data that a peer knows it once had. The peer saw the process
  /// with this start number and nonce report its log as durable up to `position`.
  ///
  /// That process must be in the list, unless it is too old to be remembered. Every later
  /// process must have found the log at least that long at startup, so a rolled-back copy cannot
  /// hide the loss by writing more.
  package func lacks(start number: UInt64, nonce: UInt64, position: LogPosition) -> Bool {
    guard number <= count else { return true }
    let later = Int(min(count - number, UInt64(latest.count)))
    if let start = latest.dropLast(later).last, start.nonce != nonce { return true }
    return latest.suffix(later).contains { $0.logEnd < position }
  }

  /// Encoding: u64 count; then for each of the latest process starts, u64 nonce and u64 end of the
  /// log.
  package func encode(into writer: inout ByteWriter) {
    writer.append(count)
    for start in latest {
      writer.append(start.nonce)
      writer.append(start.logEnd.rawValue)
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    count = try reader.read(UInt64.self)
    for _ in 0..<min(count, UInt64(WireLimits.rememberedStarts)) {
      let nonce = try reader.read(UInt64.self)
      latest.append(Start(nonce: nonce, logEnd: LogPosition(try reader.read(UInt64.self))))
    }
  }
}
