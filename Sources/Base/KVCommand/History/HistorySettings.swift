package import KVBase

/// The properties of a history keyspace that are fixed at its creation.
package struct HistorySettings: Hashable, Sendable {
  /// How long a replaced record is kept, or 0 for no limit.
  package let retentionSeconds: UInt32
  /// The revision before the first write. It is above 1 if clients may hold revisions of an earlier
  /// keyspace of the same name, or revisions that a start from a copy has discarded. It is then
  /// also the first floor, so that their watches fail.
  package let firstRevision: Revision

  package init(retentionSeconds: UInt32, firstRevision: Revision = 1) {
    self.retentionSeconds = retentionSeconds
    self.firstRevision = firstRevision
  }

  /// Returns a revision that no keyspace can have reached before a wall time.
  ///
  /// It counts steps of 16 µs since 2025. That outruns the average rate of any keyspace, and stays
  /// within the 14 digits that Lua's JSON encoders keep until 2075.
  package static func revision(atMicroseconds time: UInt64) -> Revision {
    let start: UInt64 = 1_735_689_600_000_000
    // An earlier clock is wrong. Its revisions still differ, but stay below those of a right one.
    guard time > start else { return Revision(1 << 32 + Int64(time / 16 % (1 << 38))) }
    return Revision(max(1, Int64(min(time - start, 1 << 56) / 16)))
  }

  /// Encoding: u32 retention, i64 first revision.
  package func encode(into writer: inout ByteWriter) {
    writer.append(retentionSeconds)
    writer.append(firstRevision)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    retentionSeconds = try reader.read()
    firstRevision = try reader.readRevision()
    guard (1...HistoryLimits.revision).contains(firstRevision) else {
      throw .invalid("first revision of a history keyspace")
    }
  }
}
