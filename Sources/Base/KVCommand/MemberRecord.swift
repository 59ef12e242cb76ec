package import KVBase

/// A node as the map has it.
package struct MemberRecord: Hashable, Sendable {
  package enum State: UInt8, Sendable {
    case active = 0
    /// Its replicas move to other nodes; then it is removed from the map.
    case leaving = 1
    /// It keeps its replicas and hands over its leaderships, so that it can be stopped.
    case drained = 2
  }

  package var node: NodeID
  /// Random, made with the data directory: a wiped disk has another. 0: not met yet.
  package var incarnation: UInt64
  /// `host:port` where it serves.
  package var address: String
  /// Replicas are spread over zones.
  package var zone: String
  /// Replicas of the node that were added by moves before this one are lost with their disk. 0: the
  /// node has what it was formed with.
  package var firstMove: UInt32 = 0
  /// Data directories that were given up for lost: none of them is let in again.
  package private(set) var replaced: [UInt64] = []
  package var state = State.active

  package init(node: NodeID, incarnation: UInt64, address: String, zone: String = "") {
    self.node = node
    self.incarnation = incarnation
    self.address = address
    self.zone = zone
  }

  package var isLeaving: Bool { state == .leaving }
  /// It was added, or its disk was given up, and it has not come with a data directory since.
  package var isExpected: Bool { incarnation == 0 && firstMove > 0 }

  /// The replica went with a disk that was given up for lost.
  package func hasLost(_ replica: ReplicaID) -> Bool {
    replica.node == node && replica.ordinal < firstMove
  }

  package mutating func giveDiskUp(firstMove: UInt32) {
    replaced.append(incarnation)
    if replaced.count > Limits.replacedDisks { replaced.removeFirst() }
    incarnation = 0
    self.firstMove = firstMove
  }

  /// u32 node, u64 incarnation, short address, short zone, u32 first move, u8 count of replaced
  /// incarnations, u64 each, u8 state.
  package func encode(into writer: inout ByteWriter) {
    writer.append(node.rawValue)
    writer.append(incarnation)
    writer.append(short: address)
    writer.append(short: zone)
    writer.append(firstMove)
    writer.append(UInt8(replaced.count))
    for incarnation in replaced { writer.append(incarnation) }
    writer.append(state.rawValue)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    node = NodeID(try reader.read(UInt32.self))
    incarnation = try reader.read(UInt64.self)
    address = try reader.readText(limit: Limits.addressBytes, what: "address")
    zone = try reader.readText(limit: Limits.addressBytes, what: "zone")
    firstMove = try reader.read(UInt32.self)
    for _ in 0..<(try reader.read(UInt8.self)) { replaced.append(try reader.read(UInt64.self)) }
    let raw = try reader.read(UInt8.self)
    guard let state = State(rawValue: raw) else {
      throw .unknownValue(what: "state of a member", value: UInt64(raw))
    }
    self.state = state
  }
}

extension [MemberRecord] {
  /// Without replicas that went with a disk which was given up for lost.
  package func live(of replicas: [ReplicaID]) -> [ReplicaID] {
    replicas.filter { replica in !contains { $0.hasLost(replica) } }
  }
}
