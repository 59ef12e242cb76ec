package import KVBase
internal import KVCommand

/// The two stored forms of a client session: the whole session, and the change that one apply batch
/// made to it (see `SessionJournal`).
///
/// Whole session: u8 version 2, u64 lowest unacknowledged sequence (`UInt64.max` if the session has
/// ended), u64 index of its last use, u32 count, then for each result in ascending sequence order:
/// u64 sequence, u64 fingerprint of the command, result.
///
/// Session change: client ID (u64 creation time, u64 random), u64 lowest unacknowledged sequence,
/// u64 index of its last use, u32 count, then the new results in the order in which they were
/// added.
package enum SessionFormat {
  package static let formatVersion: UInt8 = 2
  /// Minimum encoded size of a result: its sequence number, fingerprint and kind.
  private static let minimumResultSize = 17

  package static func encode(_ session: Session, into writer: inout ByteWriter) {
    writer.append(formatVersion)
    writer.append(session.lowestUnacknowledged)
    writer.append(session.lastUse.rawValue)
    writer.append(UInt32(session.results.count))
    for kept in session.results { encode(kept, into: &writer) }
  }

  private static func encode(_ kept: CachedResult, into writer: inout ByteWriter) {
    writer.append(kept.sequence)
    writer.append(kept.fingerprint)
    kept.result.encode(into: &writer)
  }

  private static func cachedResult(from reader: inout ByteReader) throws(WireError) -> CachedResult
  {
    let sequence = try reader.read(UInt64.self)
    let fingerprint = try reader.read(UInt64.self)
    return CachedResult(
      sequence: sequence, fingerprint: fingerprint, result: try CommandResult(from: &reader))
  }

  package static func decode(_ bytes: Bytes, client: ClientID) throws(WireError) -> Session {
    var reader = ByteReader(bytes)
    let format = try reader.read(UInt8.self)
    guard format == formatVersion else {
      throw .unknownValue(what: "session version", value: UInt64(format))
    }
    let lowest = try reader.read(UInt64.self)
    let lastUse = LogIndex(try reader.read(UInt64.self))
    let count = try reader.readCount(
      limit: Limits.resultsPerSession, minimumSize: minimumResultSize, what: "session results")
    var results: [CachedResult] = []
    results.reserveCapacity(count)
    for _ in 0..<count {
      let kept = try cachedResult(from: &reader)
      guard kept.sequence >= lowest, results.last.map({ $0.sequence < kept.sequence }) ?? true
      else { throw .invalid("session: sequence numbers are not in ascending order") }
      results.append(kept)
    }
    try reader.finish()
    return Session(
      client: client, lowestUnacknowledged: lowest, lastUse: lastUse, results: results)
  }

  /// Encoded size of a session change without its results.
  static let changeHeaderSize = 36

  /// Encodes the current batch's changes to the session: its lowest unacknowledged sequence number,
  /// its last use, and the new results that are still unacknowledged.
  package static func encodeChange(_ session: Session, into writer: inout ByteWriter) {
    let countOffset = writer.count + 32
    unsafe writer.append(fixed: changeHeaderSize) { head in
      unsafe head.storeBytes(of: session.client.createdMilliseconds.bigEndian, as: UInt64.self)
      unsafe head.storeBytes(
        of: session.client.random.bigEndian, toByteOffset: 8, as: UInt64.self)
      unsafe head.storeBytes(
        of: session.lowestUnacknowledged.bigEndian, toByteOffset: 16, as: UInt64.self)
      unsafe head.storeBytes(
        of: session.lastUse.rawValue.bigEndian, toByteOffset: 24, as: UInt64.self)
      unsafe head.storeBytes(of: UInt32(0), toByteOffset: 32, as: UInt32.self)
    }
    var count: UInt32 = 0
    for kept in session.batchResults where kept.sequence >= session.lowestUnacknowledged {
      encode(kept, into: &writer)
      count += 1
    }
    writer.overwrite(count, at: countOffset)
  }

  package static func decodeChange(
    from reader: inout ByteReader
  ) throws(WireError) -> SessionChange {
    let created = try reader.read(UInt64.self)
    let client = ClientID(createdMilliseconds: created, random: try reader.read(UInt64.self))
    let lowest = try reader.read(UInt64.self)
    let lastUse = LogIndex(try reader.read(UInt64.self))
    let count = try reader.readCount(
      limit: Limits.resultsPerSession, minimumSize: minimumResultSize, what: "session results")
    var results: [CachedResult] = []
    results.reserveCapacity(count)
    for _ in 0..<count {
      let kept = try cachedResult(from: &reader)
      guard kept.sequence >= lowest else {
        throw .invalid("session change: it caches a result that the client already acknowledged")
      }
      results.append(kept)
    }
    return SessionChange(
      client: client, lowestUnacknowledged: lowest, lastUse: lastUse, results: results)
  }
}
