internal import KVBase
package import KVCommand
internal import KVLeaderless
package import KVWire

/// A stored value and its metadata.
public struct Value: Hashable, Sendable {
  /// The bytes of the value, exactly as they were written.
  public var bytes: [UInt8]
  /// The version of the record, which increases with every change. Pass it to `Condition.version`
  /// for a conditional write.
  ///
  /// In an ap keyspace, the version is the hybrid timestamp that a replica assigned to the write:
  /// milliseconds since 1970 × 65,536, plus a counter.
  public var version: UInt64
  /// In an ap keyspace, the ID of the replica that assigned the version. It distinguishes siblings
  /// that have the same timestamp. Always 0 in a cp keyspace.
  public var replica: UInt64 = 0
  /// In an ap keyspace, the time at which the value expires, in milliseconds since 1970. `nil` if
  /// the value has no time to live.
  public var expiry: UInt64?

  /// The value as a string, or `nil` if it is not valid UTF-8.
  public var text: String? { String(validating: bytes, as: UTF8.self) }

  /// Creates a value, for example in a test double.
  public init(
    bytes: some KeyConvertible, version: UInt64 = 1, replica: UInt64 = 0, expiry: UInt64? = nil
  ) {
    self.bytes = bytes.keyBytes
    self.version = version
    self.replica = replica
    self.expiry = expiry
  }

  package init(_ record: KVCommand.Record) {
    bytes = record.value.array
    version = record.version.rawValue
  }

  init(_ value: VersionedValue) {
    bytes = value.value?.array ?? []
    version = value.version.time.rawValue
    replica = value.version.replica.rawValue
    expiry = value.expiry == .zero ? nil : value.expiry.milliseconds
  }
}

extension FoundValues {
  /// The time at which the last sibling expires, in milliseconds since 1970. `nil` if there is a
  /// permanent sibling or none.
  package var latestExpiry: UInt64? {
    let times = values.compactMap { Value($0).expiry }
    return times.count == values.count ? times.max() : nil
  }
}

/// A key and its value, as returned by a scan.
public struct Entry: Hashable, Sendable {
  /// The bytes of the key.
  public var key: [UInt8]
  /// The value. Its bytes are empty in a keys-only scan. If a scan `withSiblings` finds several
  /// concurrent values, this is the last element of `siblings`.
  public var value: Value
  /// The values of the key, ordered by version. Only an ap keyspace that keeps siblings can return
  /// more than one. If they do not fit in one response, only the oldest are returned.
  public var siblings: [Value]

  /// The key as a string, or `nil` if it is not valid UTF-8.
  public var keyText: String? { String(validating: key, as: UTF8.self) }

  /// Creates an entry, for example in a test double. `siblings` defaults to the value alone.
  public init(key: some KeyConvertible, value: Value, siblings: [Value]? = nil) {
    self.key = key.keyBytes
    self.value = value
    self.siblings = siblings ?? [value]
  }

  package init(_ scanned: ScannedRecord) {
    key = scanned.key.array
    value = Value(scanned.record)
    siblings = [value]
  }

  /// Returns `nil` if the key has no value.
  init?(_ found: FoundKey) {
    siblings = found.found.values.map { Value($0) }
    guard let latest = siblings.last else { return nil }
    key = found.key.array
    value = latest
  }
}
