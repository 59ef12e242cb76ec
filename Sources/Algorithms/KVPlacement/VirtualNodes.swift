internal import KVBase

/// The nodes' points on the consistent hashing ring, sorted by token (Karger et al., "Consistent
/// Hashing and Random Trees", 1997). Each node has several points, as in §4.2 of the Dynamo paper.
struct VirtualNodes {
  static let perNode = 64

  private let tokens: [UInt64]
  private let owners: [Int]

  init(_ table: MemberTable) {
    var points: [(token: UInt64, owner: Int)] = []
    points.reserveCapacity(table.count * Self.perNode)
    for (position, node) in table.nodes.enumerated() {
      for number in 0..<Self.perNode {
        points.append((Self.hash(node, UInt32(number)), position))
      }
    }
    points.sort { $0.token != $1.token ? $0.token < $1.token : $0.owner < $1.owner }
    tokens = points.map(\.token)
    owners = points.map(\.owner)
  }

  var count: Int { owners.count }

  /// Returns the index of the first point at or after `token`, wrapping around the ring.
  func index(at token: Token) -> Int {
    let at: Int = firstPosition(below: tokens.count) { tokens[$0] >= token.rawValue }
    return at == tokens.count ? 0 : at
  }

  /// Returns the member table index of the node that owns the point.
  func owner(of index: Int) -> Int { owners[index < owners.count ? index : index - owners.count] }

  /// A hash of a node and a number that is identical on all nodes. Used for ring tokens and to
  /// break ties.
  static func hash(_ node: NodeID, _ number: UInt32) -> UInt64 {
    var writer = ByteWriter(capacity: 8)
    writer.append(node.rawValue)
    writer.append(number)
    return XXH3.hash(writer.take())
  }
}
