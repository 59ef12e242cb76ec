package import KVBase

/// The latest starts of a data directory. Two copies of a directory share the starts from before
/// the copy was taken, and no later one.
package struct StartHistory: Hashable, Sendable {
  package struct Start: Hashable, Sendable {
    /// Drawn at random.
    package var nonce: UInt64
    /// Where the log ended when the process began.
    package var logEnd: LogPosition
  }

  /// How many starts there were: the number of the latest one.
  package private(set) var count: UInt64 = 0
  /// Oldest first, `Limits.rememberedStarts` at most.
  package private(set) var latest: [Start] = []

  package init() {}

  /// Adds a start. It must be durable before another node hears of it.
  package mutating func begin(nonce: UInt64, logEnd: LogPosition) {
    if latest.count == Limits.rememberedStarts { latest.removeFirst() }
    latest.append(Start(nonce: nonce, logEnd: logEnd))
    count += 1
  }

  /// Whether the directory lacks something that was durable at `position` in the start with this
  /// number and nonce. Every later start must have found the log at least that long: what a copy
  /// writes afterwards makes up for nothing.
  package func lacks(start number: UInt64, nonce: UInt64, position: LogPosition) -> Bool {
    guard number <= count else { return true }
    let later = Int(min(count - number, UInt64(latest.count)))
    if let start = latest.dropLast(later).last, start.nonce != nonce { return true }
    return latest.suffix(later).contains { $0.logEnd < position }
  }

  /// u64 count; for each of the latest, u64 nonce and u64 end of the log.
  package func encode(into writer: inout ByteWriter) {
    writer.append(count)
    for start in latest {
      writer.append(start.nonce)
      writer.append(start.logEnd.rawValue)
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    count = try reader.read(UInt64.self)
    for _ in 0..<min(count, UInt64(Limits.rememberedStarts)) {
      let nonce = try reader.read(UInt64.self)
      latest.append(Start(nonce: nonce, logEnd: LogPosition(try reader.read(UInt64.self))))
    }
  }
}
