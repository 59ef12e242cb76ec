internal import KVBase
package import KVCommand
internal import KVQuorum
internal import KVWire

/// A value as it is stored.
public struct Value: Hashable, Sendable {
  /// What was put, unchanged.
  public var bytes: [UInt8]
  /// Rises with every change of the record; for `Condition.version`. In an ap keyspace it is the
  /// time of the write by the clocks of the replicas, milliseconds since 1970 × 65,536 and a
  /// counter.
  public var version: UInt64
  /// In an ap keyspace the replica that gave the version: siblings of one time differ in it. Else
  /// 0.
  public var replica: UInt64 = 0
  /// In an ap keyspace, when a value with a time to live goes: milliseconds since 1970.
  public var expiry: UInt64?

  /// The bytes as text, where they are valid UTF-8.
  public var text: String? { String(validating: bytes, as: UTF8.self) }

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

/// A key and its value, as a scan gives them.
public struct Entry: Hashable, Sendable {
  /// The key's bytes.
  public var key: [UInt8]
  /// Empty bytes in a scan of keys only. Of siblings, the one with the latest version.
  public var value: Value
  /// All values of the key by version: several only in an ap keyspace that keeps siblings.
  public var siblings: [Value]

  /// The key as text, where it is valid UTF-8.
  public var keyText: String? { String(validating: key, as: UTF8.self) }

  package init(_ scanned: ScannedRecord) {
    key = scanned.key.array
    value = Value(scanned.record)
    siblings = [value]
  }

  /// `nil` where the key has no value.
  init?(_ found: FoundKey) {
    siblings = found.found.values.map { Value($0) }
    guard let latest = siblings.last else { return nil }
    key = found.key.array
    value = latest
  }
}
