package import KVBase

/// A log entry of a restore. Every entry is idempotent, so none needs a client session. See
/// Sources/Client/KVBackupClient/Restores/README.md.
package struct RestoreEntry: Hashable, Sendable {
  package enum Step: Hashable, Sendable {
    /// Records the restore in the cluster map, if the map's epoch is still `attempt`.
    case start(backup: UInt64, versionBase: UInt64)
    /// Installs the backup's keyspaces in the cluster map, and enters the stage `loading`.
    case install(
      [KeyspaceDescriptor], dropped: KeyspaceIDSet, next: KeyspaceID,
      access: AccessTable = AccessTable())
    /// Enters the stage `resuming`.
    case resume
    /// Enters the stage `cancelling`.
    case cancel
    /// Removes the restore from the cluster map.
    case finish
    /// Makes a partition's group reject mutations and ignore saga messages.
    case lock
    /// Stores an encoded `BackupPage` in a locked group.
    case rows(Bytes)
    /// Unlocks a group whose rows are complete, and starts its sagas.
    case activate(Activation)
    /// Unlocks a group after the restore was cancelled.
    case unlock
    /// Like `lock`, but accepts Redis databases and ended sagas, because `clear` follows.
    case lockUsed
    /// Locks a group and deletes all its rows, unless it has received rows of this attempt.
    case clear
    /// Ends the restore of one keyspace, or turns a full restore into an aborted one.
    case abort
    /// Records the restore of one keyspace in the cluster map, if its epoch is still `attempt`.
    case stage(KeyspaceDescriptor)
    /// Makes a group accept `rows` of the staged keyspace. The result is a `TransactionResult` with
    /// the group's elapsed time, and a version that the leader's clock puts above all earlier ones.
    case open(KeyspaceID)
    /// Makes a group refuse further rows, and raises its versions to at least `version`.
    case seal(KeyspaceID, version: UInt64)
    /// Adds the staged keyspace to the cluster map's keyspaces.
    case publish(KeyspaceID)
    /// Like `stage`, for a keyspace that is to replace the one that has its name.
    case stageReplacement(KeyspaceDescriptor, replaced: KeyspaceID)
    /// Changes nothing. The result is a `TransactionResult` with the group's current version, which
    /// has succeeded unless the group's memory shows a write to the replaced keyspace.
    case inspect(KeyspaceID)
    /// Records in the cluster map that the groups may be fenced, which starts the swap's timeout.
    case beginSwap
    /// Fences the replaced keyspace in a group. The result is that of `inspect`.
    case fence(KeyspaceFence)
  }

  /// The state that a group adopts in addition to its rows.
  package struct Activation: Hashable, Sendable {
    package var versionBase: UInt64
    package var logTimeMilliseconds: UInt64
    package var elapsedMilliseconds: UInt64
    package var dropped: KeyspaceIDSet

    package init(
      versionBase: UInt64, logTimeMilliseconds: UInt64, elapsedMilliseconds: UInt64,
      dropped: KeyspaceIDSet
    ) {
      self.versionBase = versionBase
      self.logTimeMilliseconds = logTimeMilliseconds
      self.elapsedMilliseconds = elapsedMilliseconds
      self.dropped = dropped
    }
  }

  /// See `RestoreState.attempt`.
  package var attempt: Epoch
  package var step: Step

  package init(_ attempt: Epoch, _ step: Step) {
    self.attempt = attempt
    self.step = step
  }

  /// The stage in which a partition's group accepts the entry, or `nil` for a meta group entry.
  package var partitionStage: RestoreState.Stage? {
    switch step {
    case .start, .install, .resume, .cancel, .finish, .abort, .stage, .publish, .stageReplacement,
      .beginSwap:
      nil
    case .lock, .lockUsed: .checking
    case .rows, .clear, .open, .seal, .inspect, .fence: .loading
    case .activate: .resuming
    case .unlock: .cancelling
    }
  }
}

/// Encoding: u64 attempt, u8 kind of the step, then the step's fields.
extension RestoreEntry {
  private enum Kind: UInt8 {
    case start = 1
    case install = 2
    case resume = 3
    case cancel = 4
    case finish = 5
    case lock = 6
    case rows = 7
    case activate = 8
    case unlock = 9
    case lockUsed = 10
    case clear = 11
    case abort = 12
    case stage = 13
    case open = 14
    case seal = 15
    case publish = 16
    case stageReplacement = 17
    case inspect = 18
    case beginSwap = 19
    case fence = 20
  }

  package func encode(into writer: inout ByteWriter) {
    writer.append(attempt.rawValue)
    switch step {
    case .start(let backup, let versionBase):
      writer.append(Kind.start.rawValue)
      writer.append(backup)
      writer.append(versionBase)
    case .install(let keyspaces, let dropped, let next, let access):
      writer.append(Kind.install.rawValue)
      writer.append(UInt32(keyspaces.count))
      for keyspace in keyspaces { keyspace.encode(into: &writer) }
      dropped.encode(into: &writer)
      writer.append(next.rawValue)
      access.encode(into: &writer)
    case .resume: writer.append(Kind.resume.rawValue)
    case .cancel: writer.append(Kind.cancel.rawValue)
    case .finish: writer.append(Kind.finish.rawValue)
    case .lock: writer.append(Kind.lock.rawValue)
    case .rows(let page):
      writer.append(Kind.rows.rawValue)
      writer.append(sized: page)
    case .activate(let activation):
      writer.append(Kind.activate.rawValue)
      writer.append(activation.versionBase)
      writer.append(activation.logTimeMilliseconds)
      writer.append(activation.elapsedMilliseconds)
      activation.dropped.encode(into: &writer)
    case .unlock: writer.append(Kind.unlock.rawValue)
    case .lockUsed: writer.append(Kind.lockUsed.rawValue)
    case .clear: writer.append(Kind.clear.rawValue)
    case .abort: writer.append(Kind.abort.rawValue)
    case .stage(let keyspace):
      writer.append(Kind.stage.rawValue)
      keyspace.encode(into: &writer)
    case .open(let keyspace):
      writer.append(Kind.open.rawValue)
      writer.append(keyspace.rawValue)
    case .seal(let keyspace, let version):
      writer.append(Kind.seal.rawValue)
      writer.append(keyspace.rawValue)
      writer.append(version)
    case .publish(let keyspace):
      writer.append(Kind.publish.rawValue)
      writer.append(keyspace.rawValue)
    case .stageReplacement(let keyspace, let replaced):
      writer.append(Kind.stageReplacement.rawValue)
      keyspace.encode(into: &writer)
      writer.append(replaced.rawValue)
    case .inspect(let keyspace):
      writer.append(Kind.inspect.rawValue)
      writer.append(keyspace.rawValue)
    case .beginSwap: writer.append(Kind.beginSwap.rawValue)
    case .fence(let fence):
      writer.append(Kind.fence.rawValue)
      fence.encode(into: &writer)
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    attempt = Epoch(try reader.read(UInt64.self))
    let raw = try reader.read(UInt8.self)
    switch Kind(rawValue: raw) {
    case .start:
      step = .start(backup: try reader.read(UInt64.self), versionBase: try Self.counter(&reader))
    case .install:
      var keyspaces: [KeyspaceDescriptor] = []
      let count = try reader.readCount(
        limit: MapLimits.keyspaces, minimumSize: 7, what: "keyspaces")
      for _ in 0..<count { keyspaces.append(try KeyspaceDescriptor(from: &reader)) }
      let dropped = try KeyspaceIDSet(from: &reader)
      let next = KeyspaceID(try reader.read(UInt32.self))
      let access = try AccessTable(from: &reader)
      step = .install(keyspaces, dropped: dropped, next: next, access: access)
    case .resume: step = .resume
    case .cancel: step = .cancel
    case .finish: step = .finish
    case .lock: step = .lock
    case .rows: step = .rows(try reader.readSized(limit: 2 * Limits.valueBytes, what: "rows"))
    case .activate:
      step = .activate(
        Activation(
          versionBase: try Self.counter(&reader), logTimeMilliseconds: try Self.counter(&reader),
          elapsedMilliseconds: try Self.counter(&reader), dropped: try KeyspaceIDSet(from: &reader))
      )
    case .unlock: step = .unlock
    case .lockUsed: step = .lockUsed
    case .clear: step = .clear
    case .abort: step = .abort
    case .stage: step = .stage(try KeyspaceDescriptor(from: &reader))
    case .open: step = .open(KeyspaceID(try reader.read(UInt32.self)))
    case .seal:
      let keyspace = KeyspaceID(try reader.read(UInt32.self))
      step = .seal(keyspace, version: try Self.counter(&reader))
    case .publish: step = .publish(KeyspaceID(try reader.read(UInt32.self)))
    case .stageReplacement:
      let keyspace = try KeyspaceDescriptor(from: &reader)
      step = .stageReplacement(keyspace, replaced: KeyspaceID(try reader.read(UInt32.self)))
    case .inspect: step = .inspect(KeyspaceID(try reader.read(UInt32.self)))
    case .beginSwap: step = .beginSwap
    case .fence: step = .fence(try KeyspaceFence(from: &reader))
    case nil: throw .unknownValue(what: "restore step", value: UInt64(raw))
    }
  }

  /// Reads a number that apply rules add to, and that must therefore be far from overflowing.
  private static func counter(_ reader: inout ByteReader) throws(WireError) -> UInt64 {
    let value = try reader.read(UInt64.self)
    guard value < 1 << 62 else { throw .invalid("restore step: a number is out of range") }
    return value
  }
}

/// The reason why a restore, or a command during a restore, was rejected.
package enum RestoreRefusal: UInt8, Sendable {
  case inProgress = 1
  case notEmpty = 2
  case hasKeyspaces = 3
  case changingMembers = 4
  case outdated = 5
  case invalidRows = 6
  /// A `KeyspaceFence` has refused the entry. The leader replies with a failure that clients retry.
  case fenced = 7
  case hasHolders = 8

  init(from reader: inout ByteReader) throws(WireError) {
    self = try reader.readCase(what: "restore rejection reason")
  }

  package var text: String {
    switch self {
    case .inProgress:
      "a backup is being restored into this cluster: wait for 'kvctl backup restore' to finish, or "
        + "run it again if it was interrupted; 'kvctl backup restore --abort' discards it"
    case .notEmpty:
      "the cluster is not empty: it has records or sagas; an earlier restore may have completed; "
        + "otherwise, restore into a new cluster, or restore one keyspace with --keyspace"
    case .hasKeyspaces:
      "the cluster has or had a keyspace other than a cp keyspace 'default', so the backup's "
        + "keyspace IDs may be taken"
    case .changingMembers:
      "cannot restore while replicas are moving: retry when 'kvctl moves' shows no moves"
    case .outdated: "the request does not match the current stage of the restore; retry"
    case .invalidRows: "the backup contains a row that this release cannot decode"
    case .hasHolders:
      "the cluster may not be empty, because its nodes can hold writes: drop the sloppy keyspaces "
        + "while all nodes are reachable, or restore one keyspace with --keyspace"
    case .fenced: "a restore is swapping the contents of a keyspace; retry"
    }
  }
}
