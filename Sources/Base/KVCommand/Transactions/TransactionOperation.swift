package import KVBase

/// One operation of a transaction. It sees the writes of the operations before it.
package enum TransactionOperation: Hashable, Sendable {
  case get(Bytes)
  /// Reads up to `limit` records, from 1 to `Limits.pageRecords`.
  case range(KeyRange, limit: Int, descending: Bool, keysOnly: Bool)
  /// If the mutation fails, for example by its condition, the whole transaction has no effect.
  case mutate(Bytes, KeyMutation, Lifetime)
  case deleteRange(KeyRange)
  /// Changes neither the value nor the version, and causes no watch event.
  case setLifetime(Bytes, Lifetime)
  /// Creates a lease, whose number is the transaction's version. With a `member`, it also stores
  /// that value under `LeaseID.memberKey`, attached to the lease. A branch can grant one lease.
  case grantLease(anchor: Bytes, milliseconds: UInt64, member: Bytes?)
  /// Restarts the lease's time to live. It is not an error if the lease has ended.
  case renewLease(LeaseID)
  /// Deletes the lease and its keys. It is not an error if the lease has ended.
  case revokeLease(LeaseID)
  case readLease(LeaseID)

  package var isRead: Bool {
    switch self {
    case .get, .range, .readLease: true
    case .mutate, .deleteRange, .setLifetime, .grantLease, .renewLease, .revokeLease: false
    }
  }

  /// Whether the effect and the result are the same whatever the key's record is.
  fileprivate var isBlindPut: Bool {
    if case .mutate(_, let mutation, .standard) = self { !mutation.needsRecord } else { false }
  }

  /// Encoding: u8 kind, from 1 in the order of the cases, and the associated values. The limit is a
  /// u32, the mutation starts with its kind, and a u8 tells whether a member follows.
  func encode(into writer: inout ByteWriter) {
    func begin(_ kind: UInt8, _ key: Bytes? = nil, _ lease: LeaseID? = nil) {
      writer.append(kind)
      if let key { writer.append(short: key) }
      lease?.encode(into: &writer)
    }
    switch self {
    case .get(let key): begin(1, key)
    case .range(let range, let limit, let descending, let keysOnly):
      begin(2)
      range.encode(into: &writer)
      writer.append(UInt32(clamping: limit))
      writer.append(descending)
      writer.append(keysOnly)
    case .mutate(let key, let mutation, let lifetime):
      begin(3, key)
      mutation.encodeWithKind(into: &writer)
      lifetime.encode(into: &writer)
    case .deleteRange(let range):
      begin(4)
      range.encode(into: &writer)
    case .setLifetime(let key, let lifetime):
      begin(5, key)
      lifetime.encode(into: &writer)
    case .grantLease(let anchor, let milliseconds, let member):
      begin(6, anchor)
      writer.append(milliseconds)
      writer.append(member != nil)
      if let member { writer.append(sized: member) }
    case .renewLease(let lease): begin(7, nil, lease)
    case .revokeLease(let lease): begin(8, nil, lease)
    case .readLease(let lease): begin(9, nil, lease)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    switch try reader.read(UInt8.self) {
    case 1: self = .get(try reader.readKey())
    case 2:
      let range = try KeyRange(from: &reader)
      let limit = Int(try reader.read(UInt32.self))
      guard (1...Limits.pageRecords).contains(limit) else { throw .invalid("limit of a range") }
      let descending = try reader.readBool()
      self = .range(range, limit: limit, descending: descending, keysOnly: try reader.readBool())
    case 3:
      let key = try reader.readKey()
      self = .mutate(key, try KeyMutation(withKindFrom: &reader), try Lifetime(from: &reader))
    case 4: self = .deleteRange(try KeyRange(from: &reader))
    case 5: self = .setLifetime(try reader.readKey(), try Lifetime(from: &reader))
    case 6:
      let anchor = try reader.readKey()
      let milliseconds = try Lifetime.milliseconds(from: &reader)
      let member =
        try reader.readBool() ? try reader.readSized(limit: Limits.valueBytes, what: "value") : nil
      guard member == nil || anchor.count + LeaseID.memberSuffixBytes <= Limits.keyBytes else {
        throw .invalid("lease: its anchor is too long for a member's key")
      }
      self = .grantLease(anchor: anchor, milliseconds: milliseconds, member: member)
    case 7: self = .renewLease(try LeaseID(from: &reader))
    case 8: self = .revokeLease(try LeaseID(from: &reader))
    case 9: self = .readLease(try LeaseID(from: &reader))
    case let kind: throw .unknownValue(what: "transaction operation", value: UInt64(kind))
    }
  }
}

extension [TransactionOperation] {
  /// The position from which a branch has only puts that need no record. An earlier put needs its
  /// record, because a later delete or range depends on whether the store has the key.
  package var firstBlindPut: Int { (lastIndex { !$0.isBlindPut } ?? -1) + 1 }
}
