package import KVBase

/// A claim about a member's liveness, made by the member itself or by others and spread by gossip
/// (SWIM §4.1 and §4.2).
package struct MemberUpdate: Hashable, Sendable {
  package enum Claim: Hashable, Sendable {
    /// The member is alive. Only the member itself originates this claim.
    case up(address: String, software: String)
    /// The listed nodes independently failed to reach the member. The list is sorted and has at
    /// most `Suspicion.sourceLimit` elements.
    case suspect(by: [NodeID])
    /// The suspicion timed out on node `by`. If `by` is the member itself, it is shutting down.
    case down(by: NodeID)

    /// Precedence between claims with the same incarnation number. The higher rank wins (SWIM
    /// §4.2).
    var rank: UInt8 {
      switch self {
      case .up: 1
      case .suspect: 2
      case .down: 3
      }
    }
  }

  package var node: NodeID
  /// The member's data directory ID. A claim is ignored if its ID conflicts with the cluster map.
  package var directoryID: UInt64
  /// SWIM's incarnation number. Only the member itself raises it, at startup and to refute claims.
  package var incarnation: UInt64
  package var claim: Claim

  package init(node: NodeID, directoryID: UInt64, incarnation: UInt64, claim: Claim) {
    self.node = node
    self.directoryID = directoryID
    self.incarnation = incarnation
    self.claim = claim
  }

  /// Encoding: u8 claim kind, u32 node, u64 data directory ID, u64 incarnation number, and then:
  ///
  /// - up: length-prefixed address, length-prefixed software version
  /// - suspect: u8 count, u32 for each node
  /// - down: u32 node that made the claim
  package func encode(into writer: inout ByteWriter) {
    writer.append(claim.rank)
    writer.append(node.rawValue)
    writer.append(directoryID)
    writer.append(incarnation)
    switch claim {
    case .up(let address, let software):
      writer.append(short: address)
      writer.append(short: software)
    case .suspect(let sources):
      writer.append(UInt8(sources.count))
      for source in sources { writer.append(source.rawValue) }
    case .down(let by): writer.append(by.rawValue)
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let kind = try reader.read(UInt8.self)
    node = NodeID(try reader.read(UInt32.self))
    directoryID = try reader.read(UInt64.self)
    incarnation = try reader.read(UInt64.self)
    // Leave room so that the incarnation number can always be incremented.
    guard incarnation < 1 << 62 else { throw .invalid("incarnation number") }
    switch kind {
    case 1:
      claim = .up(
        address: try reader.readText(limit: Limits.addressBytes, what: "address"),
        software: try reader.readText(limit: Limits.addressBytes, what: "software version"))
    case 2: claim = .suspect(by: try Self.sources(from: &reader))
    case 3: claim = .down(by: NodeID(try reader.read(UInt32.self)))
    default: throw .unknownValue(what: "gossip update type", value: UInt64(kind))
    }
  }

  private static func sources(from reader: inout ByteReader) throws(WireError) -> [NodeID] {
    let count = try reader.read(UInt8.self)
    guard (1...Suspicion.sourceLimit).contains(Int(count)) else {
      throw .invalid("gossip update: the number of suspecting nodes is out of range")
    }
    var sources: [NodeID] = []
    for _ in 0..<count {
      let source = NodeID(try reader.read(UInt32.self))
      guard sources.last.map({ $0 < source }) ?? true else {
        throw .invalid("gossip update: the suspecting nodes are not in ascending order")
      }
      sources.append(source)
    }
    return sources
  }
}
