package import KVBase

/// Names the rows that a Redis database has in the internal keyspace `redis`.
///
/// A row's key is the u32 ID of the database's keyspace, followed by its name. A name is a u8 kind
/// and the fields that the functions below append.
package enum RedisRow {
  package enum Kind: UInt8, Sendable {
    /// The value is a `DatabaseSummary`.
    case summary
    /// A part of an encoded `RedisResult` that is too large for a session. It has a deadline,
    /// unless the session keeps the reply.
    case reply
    /// Marks a collection that has lost its head. Its pages are deleted when this row expires.
    case orphan
    /// A part of a collection.
    case page
  }

  /// The collections that belong to no key. The head of each is its page 0.
  package static var scripts: UInt64 { 1 }
  package static var unconfirmedPops: UInt64 { 2 }
  package static var firstCollection: UInt64 { 3 }

  package static var summary: Bytes { Bytes([Kind.summary.rawValue]) }

  package static func reply(to stamp: SessionStamp, part: UInt64) -> Bytes {
    name(.reply, [stamp.client.createdMilliseconds, stamp.client.random, stamp.sequence, part])
  }

  package static func orphan(_ collection: UInt64) -> Bytes { name(.orphan, [collection]) }

  package static func page(_ number: UInt64, of collection: UInt64) -> Bytes {
    var writer = ByteWriter(capacity: 17)
    writer.append(Kind.page.rawValue)
    writer.append(collection)
    writer.append(number)
    return writer.take()
  }

  /// Returns `nil` if `name` is not valid.
  package static func kind(of name: Bytes) -> Kind? {
    guard !name.isEmpty, let kind = Kind(rawValue: name[0]) else { return nil }
    let fields =
      switch kind {
      case .summary: 0
      case .orphan: 1
      case .page: 2
      case .reply: 4
      }
    return name.count == 1 + 8 * fields ? kind : nil
  }

  /// The collection in the name of a page or an orphan.
  package static func collection(in name: Bytes) -> UInt64 { name.load(UInt64.self, at: 1) }

  private static func name(_ kind: Kind, _ fields: [UInt64]) -> Bytes {
    var writer = ByteWriter(capacity: 33)
    writer.append(kind.rawValue)
    for field in fields { writer.append(field) }
    return writer.take()
  }
}
