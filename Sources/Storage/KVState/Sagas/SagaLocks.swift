package import KVBase
package import KVCommand
internal import KVLeaderless
package import KVSaga

/// The facts about a group's sagas with which an atomic read detects that it has seen only some of
/// a saga's locked writes. See Sources/Node/KVCPEngine/AtomicReads/README.md.
package struct SagaLocks: Sendable {
  package struct Lock: Sendable {
    package let keyspace: KeyspaceID
    package let key: Bytes
    package let intent: WriteIntent
  }

  private var locks: [Lock] = []
  /// The runs that have released a lock in this group, until the watermark shows their end.
  package var releasing: [SagaRun] = []

  var isEmpty: Bool { locks.isEmpty && releasing.isEmpty }

  package func locks(on keys: Footprint) -> [Lock] {
    locks.filter { lock in
      lock.keyspace == keys.keyspace && keys.reads.contains { $0.contains(lock.key) }
    }
  }

  mutating func update(_ name: KeyName, from old: WriteIntent?, to new: WriteIntent?) {
    guard old?.run != new?.run else { return }
    if old != nil { locks.removeAll { $0.keyspace == name.keyspace && $0.key == name.key } }
    guard let new else { return }
    locks.append(Lock(keyspace: name.keyspace, key: name.key.detached(), intent: new))
  }
}
