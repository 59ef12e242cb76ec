/// A period in which a fault cut links of one node.
package struct NodeCut: Hashable, Sendable {
  package enum Extent: String, Sendable {
    /// The node could not exchange messages with a majority of the nodes.
    case isolated
    /// The node kept its links to a majority, or its links were cut for only part of the period.
    case partial = "partly cut"
  }

  package var node: Int
  package var extent: Extent
  package var nanoseconds: Range<UInt64>

  package init(node: Int, extent: Extent, nanoseconds: Range<UInt64>) {
    self.node = node
    self.extent = extent
    self.nanoseconds = nanoseconds
  }
}

/// The facts about a run's network that its report shows.
package struct NetworkView: Sendable {
  package var cuts: [NodeCut]
  /// Whether each client was at the node `ComparisonRecord.localNode`, and was cut off with it.
  package var hasLocalClients: Bool

  package init(cuts: [NodeCut] = [], hasLocalClients: Bool = false) {
    self.cuts = cuts
    self.hasLocalClients = hasLocalClients
  }
}
