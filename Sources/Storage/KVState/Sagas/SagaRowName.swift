package import KVBase
package import KVCommand
internal import KVSaga

/// Builds the record keys of the internal keyspace `sagaState`, which holds a group's saga
/// bookkeeping.
///
/// A key is a u8 kind followed by the fields of that kind:
/// - 1, a key with write intents: u32 keyspace, key
/// - 2, a step: the saga attempt (`SagaRun`), u8 step number
/// - 3, a watermark: u32 coordinator group
/// - 4, the creation time up to which unknown saga IDs are rejected: no fields
/// - 8, the elapsed time at which a saga ended: the saga ID
/// - 9, the length of a queue: the `SagaQueue`
/// - 10, the user who started an unfinished saga whose record has no such field: the saga ID
package enum SagaRowName {
  package enum Kind: UInt8 {
    case key = 1
    case step = 2
    case watermark = 3
    case cutoff = 4
    case endTime = 8
    case queue = 9
    case starter = 10
  }

  /// The key under which the sagas' write intents on a user key are stored.
  package static func of(_ keyspace: KeyspaceID, _ key: Bytes) -> Bytes {
    var writer = ByteWriter()
    writer.append(Kind.key.rawValue)
    writer.append(keyspace.rawValue)
    writer.append(raw: key)
    return writer.take()
  }

  /// The key under which a coordinator partition's watermark is stored. The watermark tells which
  /// of that partition's sagas have ended.
  static func ofWatermark(_ coordinator: GroupID) -> Bytes {
    var writer = ByteWriter()
    writer.append(Kind.watermark.rawValue)
    writer.append(coordinator.rawValue)
    return writer.take()
  }

  /// The key under which a coordinator stores a saga's `endTime` or `starter`.
  static func of(_ kind: Kind, _ saga: SagaID) -> Bytes {
    var writer = ByteWriter()
    writer.append(kind.rawValue)
    writer.append(raw: saga.name)
    return writer.take()
  }

  package static func of(_ queue: SagaQueue) -> Bytes {
    var writer = ByteWriter()
    writer.append(Kind.queue.rawValue)
    queue.encode(into: &writer)
    return writer.take()
  }

  /// The key under which a participant stores the state of one saga step.
  static func of(_ run: SagaRun, _ number: Int) -> Bytes {
    var writer = ByteWriter()
    writer.append(Kind.step.rawValue)
    run.encode(into: &writer)
    writer.append(UInt8(number))
    return writer.take()
  }
}
