internal import KVBase
package import KVCommand

/// A record of a history keyspace as of some revision.
public struct HistoryRecord: Hashable, Sendable {
  /// The bytes of the key.
  public var key: [UInt8]
  /// The bytes of the value. They are empty in a keys-only scan.
  public var value: [UInt8]
  /// The revision that wrote this value. It is etcd's `mod_revision`.
  public var revision: Int64
  /// The revision that created the key.
  public var createRevision: Int64
  /// The number of writes since the key was created, including that one. It is etcd's `version`.
  public var writes: Int64
  /// The ID of the etcd lease with which the record ends, if any.
  public var etcdLease: Int64?

  /// The key as a string, or `nil` if it is not valid UTF-8.
  public var keyText: String? { String(validating: key, as: UTF8.self) }
  /// The value as a string, or `nil` if it is not valid UTF-8.
  public var text: String? { String(validating: value, as: UTF8.self) }

  /// Creates a record that was written once, for example in a test double.
  public init(key: some KeyConvertible, value: some KeyConvertible, revision: Int64) {
    self.key = key.keyBytes
    self.value = value.keyBytes
    self.revision = revision
    createRevision = revision
    writes = 1
  }

  init(_ record: RevisionedRecord) {
    let stamp = record.stamp
    self.init(key: record.key.array, value: record.value.array, revision: stamp.modified.rawValue)
    createRevision = stamp.created.rawValue
    writes = stamp.writes
    etcdLease = stamp.lease == 0 ? nil : stamp.lease.rawValue
  }
}

/// A change of one key in a history keyspace.
public struct HistoryChange: Hashable, Sendable {
  /// The type of a change.
  public enum Kind: String, Hashable, Sendable {
    /// The key was written.
    case put
    /// The key was deleted.
    case delete
    /// The key was deleted because its time to live or its lease has expired.
    case expire
  }

  /// The type of the change.
  public var kind: Kind
  /// The bytes of the key.
  public var key: [UInt8]
  /// The revision of the change. The changes of one transaction share it.
  public var revision: Int64
  /// The new record of a `put`, and otherwise `nil`.
  public var record: HistoryRecord?
  /// The replaced record, if there was one and a watch has asked for it.
  public var previous: HistoryRecord?

  /// Creates a change without records, for example in a test double.
  public init(kind: Kind, key: some KeyConvertible, revision: Int64) {
    self.kind = kind
    self.key = key.keyBytes
    self.revision = revision
  }

  package init(_ event: RevisionEvent) {
    let kind: Kind = event.kind == .put ? .put : event.kind == .delete ? .delete : .expire
    self.init(kind: kind, key: event.record.key.array, revision: event.revision.rawValue)
    record = kind == .put ? HistoryRecord(event.record) : nil
    previous = event.previous.map { HistoryRecord($0) }
  }
}

/// The revisions at which a history keyspace can be read.
public struct Revisions: Hashable, Sendable {
  /// The latest revision. It is 1 in a new keyspace.
  public var current: Int64
  /// The oldest revision that can be read or watched, or 0 before the first compaction.
  public var floor: Int64

  /// Creates a value, for example in a test double.
  public init(current: Int64, floor: Int64) {
    self.current = current
    self.floor = floor
  }
}
