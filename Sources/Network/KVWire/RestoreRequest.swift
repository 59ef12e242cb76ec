package import KVBase
package import KVCommand
package import KVLeaderless

/// One step of a restore, for the group that the request's metadata names. Every step is
/// idempotent. See docs/internals/restore.md.
///
/// Encoding: u8 kind, then the fields of that kind.
package enum RestoreRequest: Hashable, Sendable {
  /// An entry for the group's Raft log. It goes to the leader.
  case entry(RestoreEntry)
  /// An encoded `BackupPage` for the ap replica on the receiving node.
  case apRows(attempt: Epoch, Bytes)
  /// Completes the ap replica on the receiving node, after all its rows were acknowledged. `clock`
  /// is at least as late as every timestamp in the backup.
  case apEnd(attempt: Epoch, stable: HybridTime, clock: HybridTime, PurgePoints)
  /// Like `apRows`, for records with new versions. The replica refuses them if its write fence has
  /// passed one. The receipt's index is the node's clock. Requires `ClusterVersion.third`.
  case apWrites(attempt: Epoch, Bytes)

  package var attempt: Epoch {
    switch self {
    case .entry(let entry): entry.attempt
    case .apRows(let attempt, _), .apEnd(let attempt, _, _, _), .apWrites(let attempt, _): attempt
    }
  }

  var auditAction: String {
    guard case .entry(let entry) = self else { return "restore" }
    return switch entry.step {
    case .finish, .publish: "restore_finish"
    case .cancel, .abort: "restore_cancel"
    case .start, .install, .resume, .lock, .rows, .activate, .unlock, .lockUsed, .clear, .stage,
      .open, .seal, .stageReplacement, .inspect, .beginSwap, .fence:
      "restore"
    }
  }

  func encode(into writer: inout ByteWriter) {
    switch self {
    case .entry(let entry):
      writer.append(UInt8(1))
      entry.encode(into: &writer)
    case .apRows(let attempt, let page):
      writer.append(UInt8(2))
      writer.append(attempt.rawValue)
      writer.append(sized: page)
    case .apEnd(let attempt, let stable, let clock, let purge):
      writer.append(UInt8(3))
      for number in [attempt.rawValue, stable.rawValue, clock.rawValue] { writer.append(number) }
      purge.encode(into: &writer)
    case .apWrites(let attempt, let page):
      writer.append(UInt8(4))
      writer.append(attempt.rawValue)
      writer.append(sized: page)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    switch try reader.read(UInt8.self) {
    case 1: self = .entry(try RestoreEntry(from: &reader))
    case let kind where kind == 2 || kind == 4:
      let attempt = Epoch(try reader.read(UInt64.self))
      let page = try reader.readSized(limit: Limits.frameBytes, what: "rows")
      self = kind == 2 ? .apRows(attempt: attempt, page) : .apWrites(attempt: attempt, page)
    case 3:
      self = .apEnd(
        attempt: Epoch(try reader.read(UInt64.self)),
        stable: HybridTime(try reader.read(UInt64.self)),
        clock: HybridTime(try reader.read(UInt64.self)), try PurgePoints(from: &reader))
    case let kind: throw .unknownValue(what: "restore request", value: UInt64(kind))
    }
  }
}
