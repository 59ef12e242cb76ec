internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga

/// The write intents of a group, as transactions and expiries see them.
struct SagaIntents: Sendable {
  var keys: [KeyName: SagaKey] = [:]

  /// True only if no key has an intent.
  var isEmpty: Bool { keys.isEmpty }

  func contains(_ name: KeyName) -> Bool { !isEmpty && keys[name]?.intents.isEmpty == false }

  func containsKey(of keyspace: KeyspaceID) -> Bool {
    keys.contains { $0.key.keyspace == keyspace && contains($0.key) }
  }

  func lock(on name: KeyName) -> SagaID? { keys[name]?.lock?.saga }

  /// Returns the saga that has locked the lowest locked key in the range, whether or not that key
  /// has a record.
  func firstLock(in range: KeyRange, of keyspace: KeyspaceID) -> SagaID? {
    keys.lazy
      .filter { $0.key.keyspace == keyspace && $0.value.lock != nil && range.contains($0.key.key) }
      .min { $0.key < $1.key }?.value.lock?.saga
  }
}
