package import KVBase

/// How a keyspace is replicated, which determines its side of the CAP trade-off.
@usableFromInline package enum KeyspaceMode: UInt8, Sendable, CaseIterable {
  /// Replicated by Raft groups; linearizable.
  case cp = 1
  /// Replicated with Dynamo-style quorums; favors availability.
  case ap = 2

  package init(from reader: inout ByteReader) throws(WireError) {
    self = try reader.readCase(what: "keyspace mode")
  }
}

/// A keyspace's entry in the cluster map. Only some of its `APSettings` can change.
package struct KeyspaceDescriptor: Hashable, Sendable {
  package var id: KeyspaceID
  package var name: String
  package var mode: KeyspaceMode
  /// The settings of an ap keyspace. A cp keyspace has the default values and ignores them.
  package var apSettings: APSettings
  /// The partition that holds all keys of a pinned cp keyspace; `nil` for any other keyspace.
  package var pinnedPartition: PartitionID?
  /// The settings of a history keyspace, which is pinned; `nil` for any other keyspace.
  package var history: HistorySettings?

  package var hasHistory: Bool { history != nil }
  package var keepsSiblings: Bool { mode == .ap && apSettings.conflict == .siblings }
  /// Whether this is a `counter` or a `set` keyspace.
  package var isMergeable: Bool { apSettings.conflict.isMergeable }
  package var noHistoryMessage: String {
    "keyspace '\(name)' has no history: use one from 'kvctl keyspace create NAME --history'"
  }

  package init(
    id: KeyspaceID, name: String, mode: KeyspaceMode, apSettings: APSettings = APSettings()
  ) {
    self.id = id
    self.name = name
    self.mode = mode
    self.apSettings = apSettings
  }

  /// The built-in keyspace through which sagas are started and inspected, keyed by saga ID. It
  /// exists in every cluster but is not listed in the cluster map. Its name is not valid for a user
  /// keyspace.
  package static var sagas: KeyspaceDescriptor {
    KeyspaceDescriptor(id: .sagas, name: "$sagas", mode: .cp)
  }

  /// Encoding: u32 id, name (u16 length, bytes), u8 mode; in mode `ap`, followed by `APSettings`.
  /// A pinned keyspace has the mode 3, followed by its u16 partition. A history keyspace has
  /// the mode 4, followed by its partition and its `HistorySettings`.
  package func encode(into writer: inout ByteWriter) {
    writer.append(id.rawValue)
    writer.append(short: name)
    let pinnedMode = hasHistory ? Self.historyMode : Self.pinnedMode
    writer.append(pinnedPartition == nil ? mode.rawValue : pinnedMode)
    if let pinnedPartition { writer.append(pinnedPartition.rawValue) }
    history?.encode(into: &writer)
    if mode == .ap { apSettings.encode(into: &writer) }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    id = KeyspaceID(try reader.read(UInt32.self))
    name = try reader.readText(limit: MapLimits.keyspaceNameBytes, what: "keyspace name")
    var ahead = reader
    let raw = try ahead.read(UInt8.self)
    if raw == Self.pinnedMode || raw == Self.historyMode {
      mode = .cp
      pinnedPartition = PartitionID(try ahead.read(UInt16.self))
      if raw == Self.historyMode { history = try HistorySettings(from: &ahead) }
      reader = ahead
    } else {
      mode = try KeyspaceMode(from: &reader)
    }
    apSettings = mode == .ap ? try APSettings(from: &reader) : APSettings()
  }

  /// Reads a descriptor that is a block. In the extensible layout, the result is `nil` if the mode
  /// or one of its settings has an unknown value.
  static func known(from reader: inout ByteReader, _ layout: FieldLayout) throws(WireError)
    -> KeyspaceDescriptor?
  {
    try reader.readBlock(layout) { (reader) throws(WireError) -> KeyspaceDescriptor? in
      do throws(WireError) {
        return try KeyspaceDescriptor(from: &reader)
      } catch {
        guard layout == .extensible, case .unknownValue = error else { throw error }
        return nil
      }
    }
  }

  private static var pinnedMode: UInt8 { 3 }
  private static var historyMode: UInt8 { 4 }

  /// Returns a message that explains why `name` is not a valid keyspace name, or `nil` if it is
  /// valid.
  package static func problem(withName name: String) -> String? {
    let allowed = name.utf8.allSatisfy {
      ($0 >= 97 && $0 <= 122) || ($0 >= 65 && $0 <= 90) || ($0 >= 48 && $0 <= 57) || $0 == 45
        || $0 == 95 || $0 == 46
    }
    guard !name.isEmpty, name.utf8.count <= MapLimits.keyspaceNameBytes, allowed else {
      return "a keyspace name must consist of 1 to \(MapLimits.keyspaceNameBytes) letters, digits, "
        + "'-', '_' or '.'"
    }
    return nil
  }
}

extension APSettings {
  /// The first cluster version that can have a keyspace with this conflict policy.
  package var requiredVersion: ClusterVersion { conflict.isMergeable ? .sixth : .first }

  /// An error message if `version` is below `requiredVersion`, and otherwise `nil`.
  package func problem(at version: ClusterVersion) -> String? {
    guard version < requiredVersion else { return nil }
    return TransactionRefusal.text(needing: requiredVersion, for: "a \(conflict.name) keyspace")
  }
}
