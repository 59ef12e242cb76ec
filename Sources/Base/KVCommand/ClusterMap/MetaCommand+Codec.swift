internal import KVBase

/// Encoding of a meta command's fields, which follow the `Command` header.
extension MetaCommand {
  enum Kind: UInt8 {
    case createKeyspace = 32
    case dropKeyspace = 33
    case registerMember = 34
    case bootstrap = 36
    case addMember = 37
    case removeMember = 38
    case replaceMember = 39
    case move = 40
    case completeMove = 41
    case deleteMember = 42
    case advanceMove = 43
    case drainMember = 44
    case undrainMember = 45
    case preferLeaders = 46
    case pauseMoves = 47
    case limitMoves = 48
    case abortMoves = 49
    case abortMove = 50
    case access = 51
    case createPinnedKeyspace = 52
    case createHistoryKeyspace = 53
    case setDefaultLevel = 54
    case setReplication = 55
    case recordBackup = 56
    case setSloppy = 57
    case unlistHolder = 58
    case gatherLeaders = 59
    case gatherLeadersInZone = 60
    case setZone = 61
  }

  var kind: Kind {
    switch self {
    case .createKeyspace: .createKeyspace
    case .dropKeyspace: .dropKeyspace
    case .registerMember: .registerMember
    case .bootstrap: .bootstrap
    case .addMember: .addMember
    case .removeMember: .removeMember
    case .replaceMember: .replaceMember
    case .move: .move
    case .completeMove: .completeMove
    case .deleteMember: .deleteMember
    case .advanceMove: .advanceMove
    case .drainMember: .drainMember
    case .undrainMember: .undrainMember
    case .preferLeaders: .preferLeaders
    case .pauseMoves: .pauseMoves
    case .limitMoves: .limitMoves
    case .abortMoves: .abortMoves
    case .abortMove: .abortMove
    case .access: .access
    case .createPinnedKeyspace: .createPinnedKeyspace
    case .createHistoryKeyspace: .createHistoryKeyspace
    case .setDefaultLevel: .setDefaultLevel
    case .setReplication: .setReplication
    case .recordBackup: .recordBackup
    case .setSloppy: .setSloppy
    case .unlistHolder: .unlistHolder
    case .gatherLeaders: .gatherLeaders
    case .gatherLeadersInZone: .gatherLeadersInZone
    case .setZone: .setZone
    }
  }

  func encode(into writer: inout ByteWriter) {
    switch self {
    case .createKeyspace(let name, let mode, let quorum):
      writer.append(short: name)
      writer.append(mode.rawValue)
      if mode == .ap { quorum.encode(into: &writer) }
    case .createHistoryKeyspace(let name, let seconds):
      writer.append(short: name)
      writer.append(seconds)
    case .dropKeyspace(let name), .createPinnedKeyspace(let name): writer.append(short: name)
    case .registerMember(let member), .addMember(let member): member.encode(into: &writer)
    case .removeMember(let node), .deleteMember(let node), .drainMember(let node),
      .undrainMember(let node), .gatherLeaders(let node):
      writer.append(node.rawValue)
    case .replaceMember(let node, let directoryID):
      writer.append(node.rawValue)
      writer.append(directoryID)
    case .move(let group, let voters, let learners):
      writer.append(group.rawValue)
      for list in [voters, learners] {
        writer.append(UInt32(list.count))
        for node in list { writer.append(node.rawValue) }
      }
    case .advanceMove(let group, let number, let stage):
      writer.append(group.rawValue)
      writer.append(number)
      writer.append(stage.rawValue)
    case .completeMove(let group, let number), .abortMove(let group, let number):
      writer.append(group.rawValue)
      writer.append(number)
    case .bootstrap(let map): map.encode(into: &writer)
    case .preferLeaders(let choices): LeaderChoice.encode(choices, into: &writer)
    case .gatherLeadersInZone(let zone, let choices):
      writer.append(short: zone)
      LeaderChoice.encode(choices, into: &writer)
    case .setZone(let node, let zone):
      writer.append(node.rawValue)
      writer.append(short: zone)
    case .pauseMoves(let isPaused): writer.append(isPaused)
    case .limitMoves(let atOnce, let bytesPerSecond):
      writer.append(atOnce)
      writer.append(bytesPerSecond)
    case .setDefaultLevel(let name, let level):
      writer.append(short: name)
      writer.append(level.rawValue)
    case .setSloppy(let name, let isSloppy):
      writer.append(short: name)
      writer.append(isSloppy)
    case .unlistHolder(let node, let listing):
      writer.append(node.rawValue)
      writer.append(listing.rawValue)
    case .setReplication(let factor): writer.append(factor)
    case .abortMoves, .recordBackup: break
    case .access(let command): command.encode(into: &writer)
    }
  }

  init(_ kind: Kind, from reader: inout ByteReader) throws(WireError) {
    switch kind {
    case .createKeyspace:
      let name = try reader.readText(limit: MapLimits.keyspaceNameBytes, what: "keyspace name")
      let mode = try KeyspaceMode(from: &reader)
      let quorum = mode == .ap ? try APSettings(from: &reader) : APSettings()
      self = .createKeyspace(name: name, mode: mode, quorum: quorum)
    case .createHistoryKeyspace:
      let name = try reader.readText(limit: MapLimits.keyspaceNameBytes, what: "keyspace name")
      self = .createHistoryKeyspace(name: name, retentionSeconds: try reader.read())
    case .dropKeyspace, .createPinnedKeyspace:
      let name = try reader.readText(limit: MapLimits.keyspaceNameBytes, what: "keyspace name")
      self = kind == .dropKeyspace ? .dropKeyspace(name: name) : .createPinnedKeyspace(name: name)
    case .registerMember:
      self = .registerMember(try MemberRecord(from: &reader))
    case .addMember: self = .addMember(try MemberRecord(from: &reader))
    case .removeMember: self = .removeMember(NodeID(try reader.read(UInt32.self)))
    case .replaceMember:
      let node = NodeID(try reader.read(UInt32.self))
      self = .replaceMember(node, directoryID: try reader.read(UInt64.self))
    case .deleteMember: self = .deleteMember(NodeID(try reader.read(UInt32.self)))
    case .move:
      let group = GroupID(try reader.read(UInt32.self))
      let voters = try Self.nodes(from: &reader)
      guard !voters.isEmpty else { throw .invalid("move: the list of target voters is empty") }
      self = .move(group, voters: voters, learners: try Self.nodes(from: &reader))
    case .advanceMove:
      let group = GroupID(try reader.read(UInt32.self))
      let number = try reader.read(UInt32.self)
      self = .advanceMove(group, number: number, to: try MoveStage(from: &reader))
    case .completeMove:
      let group = GroupID(try reader.read(UInt32.self))
      self = .completeMove(group, number: try reader.read(UInt32.self))
    case .bootstrap:
      self = .bootstrap(try ClusterMap(from: &reader))
    case .drainMember: self = .drainMember(NodeID(try reader.read(UInt32.self)))
    case .undrainMember: self = .undrainMember(NodeID(try reader.read(UInt32.self)))
    case .preferLeaders: self = .preferLeaders(try LeaderChoice.list(from: &reader))
    case .gatherLeaders: self = .gatherLeaders(NodeID(try reader.read(UInt32.self)))
    case .gatherLeadersInZone:
      let zone: String = try reader.readText(limit: Limits.addressBytes, what: "zone")
      self = .gatherLeadersInZone(zone, try LeaderChoice.list(from: &reader))
    case .setZone:
      let node = NodeID(try reader.read(UInt32.self))
      self = .setZone(node, try reader.readText(limit: Limits.addressBytes, what: "zone"))
    case .pauseMoves: self = .pauseMoves(try reader.readBool())
    case .limitMoves:
      let atOnce = try reader.read(UInt16.self)
      self = .limitMoves(atOnce: atOnce, bytesPerSecond: try reader.read(UInt64.self))
    case .abortMoves: self = .abortMoves
    case .setDefaultLevel:
      let name = try reader.readText(limit: MapLimits.keyspaceNameBytes, what: "keyspace name")
      self = .setDefaultLevel(name: name, try reader.readCase(what: "quorum level"))
    case .setSloppy:
      let name = try reader.readText(limit: MapLimits.keyspaceNameBytes, what: "keyspace name")
      self = .setSloppy(name: name, try reader.readBool())
    case .unlistHolder:
      let node = NodeID(try reader.read(UInt32.self))
      self = .unlistHolder(node, listing: Epoch(try reader.read(UInt64.self)))
    case .setReplication: self = .setReplication(try reader.read())
    case .recordBackup: self = .recordBackup
    case .access: self = .access(try AccessCommand(from: &reader))
    case .abortMove:
      let group = GroupID(try reader.read(UInt32.self))
      self = .abortMove(group, number: try reader.read(UInt32.self))
    }
  }

  private static func nodes(from reader: inout ByteReader) throws(WireError) -> [NodeID] {
    let count = try reader.readCount(
      limit: Limits.replicasPerGroup, minimumSize: 4, what: "replicas")
    var nodes: [NodeID] = []
    for _ in 0..<count { nodes.append(NodeID(try reader.read(UInt32.self))) }
    return nodes
  }
}
