package import KVBase
package import KVCommand
package import KVLeaderless

/// One step of a backup. See Sources/Storage/KVBackup/README.md.
///
/// Encoding: u64 attempt, u8 action. A hold, a release and a read add a u32 group. A read then has
/// u8 plane, u8 whether a start follows, and the start: u32 keyspace, key (u16 length, bytes).
///
/// The actions are 1 hold, 2 release, 3 open, 4 renew, 5 close and 6 read. The plane is "c" or "a".
/// A read gets status code 5 if the node lacks the view, and 11 if a record exceeds a frame.
package struct BackupRequest: Hashable, Sendable {
  package enum Action: Hashable, Sendable {
    /// The group's leader commits a hold entry or a release entry, and replies with its receipt.
    case hold(GroupID)
    case release(GroupID)
    /// Takes one view of all ap replicas of the node, unless the attempt already has one.
    case open
    /// Keeps the attempt's views on the node from expiring.
    case renew
    /// Releases the attempt's views on the node.
    case close
    /// Reads a page of a replica's view, starting with the given row or else the first one.
    case read(GroupID, Plane, from: KeyName?)
  }

  /// Chosen at random by the client for each attempt at a cut.
  package var attempt: UInt64
  package var action: Action

  package init(attempt: UInt64, _ action: Action) {
    self.attempt = attempt
    self.action = action
  }

  /// The log entry that a hold or a release proposes.
  package var entry: (group: GroupID, body: CommandBody)? {
    switch action {
    case .hold(let group): (group, .backupHold(attempt: attempt))
    case .release(let group): (group, .backupRelease(attempt: attempt))
    case .open, .renew, .close, .read: nil
    }
  }

  private enum Kind: UInt8 { case hold = 1, release, open, renew, close, read }

  func encode(into writer: inout ByteWriter) {
    func append(_ kind: Kind, _ group: GroupID? = nil) {
      writer.append(kind.rawValue)
      if let group { writer.append(group.rawValue) }
    }
    writer.append(attempt)
    switch action {
    case .hold(let group): append(.hold, group)
    case .release(let group): append(.release, group)
    case .open: append(.open)
    case .renew: append(.renew)
    case .close: append(.close)
    case .read(let group, let plane, let start):
      append(.read, group)
      writer.append(plane.rawValue)
      KeyName.encode(backupRow: start, into: &writer)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    attempt = try reader.read(UInt64.self)
    let raw = try reader.read(UInt8.self)
    switch Kind(rawValue: raw) {
    case nil: throw .unknownValue(what: "backup action", value: UInt64(raw))
    case .hold: action = .hold(GroupID(try reader.read(UInt32.self)))
    case .release: action = .release(GroupID(try reader.read(UInt32.self)))
    case .open: action = .open
    case .renew: action = .renew
    case .close: action = .close
    case .read:
      let group = GroupID(try reader.read(UInt32.self))
      let letter = try reader.read(UInt8.self)
      guard let plane = Plane(rawValue: letter) else {
        throw .unknownValue(what: "plane", value: UInt64(letter))
      }
      guard group.rawValue <= Limits.partitions else { throw .invalid("group: it is out of range") }
      action = .read(group, plane, from: try KeyName.backupRow(from: &reader))
    }
  }
}

/// A node's reply to a `BackupRequest` about its views.
///
/// Encoding: u8 1, u32 count, and a u64 for each epoch (0: none); or u8 2, the state and the rows
/// (each u32 length, bytes), u8 whether a next row follows, u32 keyspace, key (u16 length, bytes).
///
/// A row is a u32 keyspace, a key (u16 length, bytes) and the stored record (u32 length, bytes).
/// The reply to a close has no epochs.
package enum BackupReply: Hashable, Sendable {
  /// For each partition, the epoch of the replica set in which the node's ap replica serves reads,
  /// or `nil` if there is no such replica.
  case replicas(epochs: [Epoch?])
  /// `state` is the replica's encoded progress, which the cluster map follows in the meta group.
  /// `rows` is an encoded `BackupPage`. `next` is the first row of the next page, if any.
  case page(state: Bytes, rows: Bytes, next: KeyName?)

  var approximateSize: Int {
    switch self {
    case .replicas(let epochs): epochs.count * 8
    case .page(let state, let rows, _): state.count + rows.count
    }
  }

  func encode(into writer: inout ByteWriter) {
    switch self {
    case .replicas(let epochs):
      writer.append(UInt8(1))
      writer.append(UInt32(epochs.count))
      for epoch in epochs { writer.append(epoch?.rawValue ?? 0) }
    case .page(let state, let rows, let next):
      writer.append(UInt8(2))
      writer.append(sized: state)
      writer.append(sized: rows)
      KeyName.encode(backupRow: next, into: &writer)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    switch try reader.read(UInt8.self) {
    case 1:
      var epochs: [Epoch?] = []
      for _ in 0..<(try reader.readCount(limit: Limits.partitions, minimumSize: 8, what: "epochs"))
      {
        let epoch = try reader.read(UInt64.self)
        epochs.append(epoch == 0 ? nil : Epoch(epoch))
      }
      self = .replicas(epochs: epochs)
    case 2:
      self = .page(
        state: try reader.readSized(limit: Limits.frameBytes, what: "replica state"),
        rows: try reader.readSized(limit: Limits.frameBytes, what: "backup page"),
        next: try KeyName.backupRow(from: &reader))
    case let kind: throw .unknownValue(what: "backup reply", value: UInt64(kind))
    }
  }
}

extension KeyName {
  fileprivate static func encode(backupRow name: KeyName?, into writer: inout ByteWriter) {
    writer.append(name != nil)
    guard let name else { return }
    writer.append(name.keyspace.rawValue)
    writer.append(short: name.key)
  }

  fileprivate static func backupRow(from reader: inout ByteReader) throws(WireError) -> KeyName? {
    guard try reader.readBool() else { return nil }
    let keyspace = KeyspaceID(try reader.read(UInt32.self))
    return KeyName(keyspace, try reader.readShort(limit: Limits.rowKeyBytes, what: "key"))
  }
}
