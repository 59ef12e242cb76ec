package import KVBase

/// What is said of a member, by itself or by others (SWIM §4.1 and §4.2), and passed on by all.
package struct MemberUpdate: Hashable, Sendable {
  package enum Claim: Hashable, Sendable {
    /// Said by the member only.
    case up(address: String, software: String)
    /// These could not reach it, each by itself: rising, at most `Suspicion.sourceLimit`.
    case suspect(by: [NodeID])
    /// `by` has suspected it for long enough; or the member itself: it is stopping.
    case down(by: NodeID)

    /// Of two claims about one announcement the one of higher rank holds (SWIM §4.2).
    var rank: UInt8 {
      switch self {
      case .up: 1
      case .suspect: 2
      case .down: 3
      }
    }
  }

  package var node: NodeID
  /// Which data directory: claims about another one than the map's say nothing of this member.
  package var incarnation: UInt64
  /// SWIM's incarnation number: raised only by the member, to refute what is said of it.
  package var announcement: UInt64
  package var claim: Claim

  package init(node: NodeID, incarnation: UInt64, announcement: UInt64, claim: Claim) {
    self.node = node
    self.incarnation = incarnation
    self.announcement = announcement
    self.claim = claim
  }

  /// u8 claim, u32 node, u64 incarnation, u64 announcement; up: short address, short software;
  /// suspect: u8 count, u32 nodes; down: u32 by.
  package func encode(into writer: inout ByteWriter) {
    writer.append(claim.rank)
    writer.append(node.rawValue)
    writer.append(incarnation)
    writer.append(announcement)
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
    incarnation = try reader.read(UInt64.self)
    announcement = try reader.read(UInt64.self)
    // So that there is always a next one.
    guard announcement < 1 << 62 else { throw .invalid("announcement") }
    switch kind {
    case 1:
      claim = .up(
        address: try reader.readText(limit: Limits.addressBytes, what: "address"),
        software: try reader.readText(limit: Limits.addressBytes, what: "software"))
    case 2: claim = .suspect(by: try Self.sources(from: &reader))
    case 3: claim = .down(by: NodeID(try reader.read(UInt32.self)))
    default: throw .unknownValue(what: "claim", value: UInt64(kind))
    }
  }

  private static func sources(from reader: inout ByteReader) throws(WireError) -> [NodeID] {
    let count = try reader.read(UInt8.self)
    guard (1...Suspicion.sourceLimit).contains(Int(count)) else { throw .invalid("suspicion") }
    var sources: [NodeID] = []
    for _ in 0..<count {
      let source = NodeID(try reader.read(UInt32.self))
      guard sources.last.map({ $0 < source }) ?? true else { throw .invalid("suspicion") }
      sources.append(source)
    }
    return sources
  }
}
