internal import KVBase
internal import KVCommand

/// The value of a lease's record in the keyspace `leases`. The record's deadline is the lease's.
///
/// The key is u32 keyspace, u64 number. The value is u64 time to live, the anchor, and the attached
/// keys, each with a u16 length.
struct LeaseRow {
  var milliseconds: UInt64
  var anchor: Bytes
  /// The keys that were attached. Some may since have been deleted or have got another lifetime.
  var keys: [Bytes] = []

  static func key(_ keyspace: KeyspaceID, _ number: UInt64) -> Bytes {
    var writer = ByteWriter(capacity: keyBytes)
    writer.append(keyspace.rawValue)
    writer.append(number)
    return writer.take()
  }

  static var keyBytes: Int { 12 }

  /// Parses a key of `keyBytes` bytes.
  static func name(in key: Bytes) -> (keyspace: KeyspaceID, number: UInt64) {
    (KeyspaceID(key.load(UInt32.self, at: 0)), key.load(UInt64.self, at: 4))
  }

  var isWithinLimits: Bool {
    keys.count <= TransactionLimits.leaseKeys
      && keys.reduce(0) { $0 + $1.count } <= TransactionLimits.leaseKeyBytes
  }

  var encoded: Bytes {
    var writer = ByteWriter()
    writer.append(milliseconds)
    writer.append(short: anchor)
    for key in keys { writer.append(short: key) }
    return writer.take()
  }
}

extension LeaseRow {
  init(from reader: inout ByteReader) throws(WireError) {
    milliseconds = try reader.read(UInt64.self)
    anchor = try reader.readKey()
    while !reader.isAtEnd { keys.append(try reader.readKey()) }
    guard TransactionLimits.timeToLive.contains(milliseconds), isWithinLimits else {
      throw .invalid("lease: it exceeds a limit")
    }
  }
}
