package import KVBase
package import KVCommand
package import KVLeaderless

/// One step of a restore, for the group that the request's metadata names. Every step is
/// idempotent. See Sources/Client/KVBackupClient/Restores/README.md.
///
/// Encoding: u8 kind, u64 attempt, then the fields of that kind, in the notation of
/// docs/reference/protocol.md:
///
/// ```
/// 1  log entry, one of (1 to 5, 12, 13, 16, 17 and 19 are for the meta group):
///   1        start                   u64 backup ID, u64 version base
///   2        install                 keyspaces and dropped IDs as in the map,
///                                    u32 next keyspace ID, access table
///   3, 4, 5  resume, cancel, finish
///   6, 9     lock, unlock
///   7        rows                    sized rows
///   8        activate                u64 version base, u64 log time, u64 elapsed time, dropped IDs
///   10 to 12 lock used, clear, abort
///   13       stage                   a keyspace as in the map
///   14, 16   open, publish           u32 keyspace ID
///   15       seal                    u32 keyspace ID, u64 version
///   17       stage replacement       a keyspace as in the map, u32 ID of the replaced keyspace
///   18       inspect                 u32 ID of the replaced keyspace
///   19       begin swap
///   20       fence                   u32 replaced ID, u32 staged ID, bool refuses reads
/// 2, 4  ap rows, ap writes  sized rows
/// 3  ap end   u64 stable time, u64 clock, list8(u64 stable time, u64 wall time) purge points
/// ```
///
/// A step returns `done`, unless `RestoreEntry` names another result. A step of another stage or
/// attempt gets status code 9 or a `RestoreRefusal`. An ap replica refuses writes at or below its
/// write fence with status code 11.
///
/// A duplicate of entry 13 or 17 may be refused as outdated. Its sender then starts a new attempt.
/// During a restore, a health report counts no leaders.
package enum RestoreRequest: Hashable, Sendable {
  /// An entry for the group's Raft log. It goes to the leader.
  case entry(RestoreEntry)
  /// An encoded `BackupPage` for the ap replica on the receiving node.
  case apRows(attempt: Epoch, Bytes)
  /// Completes the ap replica on the receiving node, after all its rows were acknowledged. `clock`
  /// is at least as late as every timestamp in the backup.
  case apEnd(attempt: Epoch, stable: HybridTime, clock: HybridTime, PurgePoints)
  /// Like `apRows`, for records with new versions. The replica refuses them if its write fence has
  /// passed one. The receipt's index is the node's clock.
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
