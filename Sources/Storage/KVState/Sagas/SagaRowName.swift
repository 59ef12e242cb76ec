internal import KVBase
internal import KVSaga

/// The keys of the records in the keyspace `sagaState`: what sagas have left in a group.
enum SagaRowName {
  enum Kind: UInt8 {
    case key = 1
    case step = 2
    case watermark = 3
    case floor = 4
  }

  /// Of what sagas have left at a key.
  static func of(_ keyspace: KeyspaceID, _ key: Bytes) -> Bytes {
    var writer = ByteWriter()
    writer.append(Kind.key.rawValue)
    writer.append(keyspace.rawValue)
    writer.append(raw: key)
    return writer.take()
  }

  /// Of what is known to have ended.
  static func ofWatermark(_ home: GroupID) -> Bytes {
    var writer = ByteWriter()
    writer.append(Kind.watermark.rawValue)
    writer.append(home.rawValue)
    return writer.take()
  }

  /// Of a step.
  static func of(_ run: SagaRun, _ number: Int) -> Bytes {
    var writer = ByteWriter()
    writer.append(Kind.step.rawValue)
    run.encode(into: &writer)
    writer.append(UInt8(number))
    return writer.take()
  }
}
