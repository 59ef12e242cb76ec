internal import KVBase
package import KVCommand
package import KVNodeContract
internal import KVWire

/// Describes how a node's bootstrap flags differ from those of a peer or a data directory. Only a
/// hash of the other flags is known, so this type varies the node's flags until the hashes match.
package struct CreationDifference {
  private typealias Setting = (flag: String, own: String, other: String)

  private let settings: [Setting]

  /// The names of the flags that differ, such as `--partitions`.
  var flags: String { settings.map(\.flag).joined(separator: " and ") }
  /// The node's values of these flags, such as `--partitions 8`.
  package var own: String { settings.map(\.own).joined(separator: " and ") }
  /// The values behind the other hash.
  package var other: String { settings.map(\.other).joined(separator: " and ") }

  /// - Parameter digest: A creation digest that differs from that of `configuration`'s flags.
  /// - Parameter ignoresTLS: Leaves out the TLS mode, which may differ once the cluster exists.
  package init(_ configuration: NodeConfiguration, from digest: UInt64, ignoresTLS: Bool = false) {
    var own = configuration
    own.recordedDigest = nil
    let counts = (0...Limits.partitions.trailingZeroBitCount).map { 1 << $0 }
    if var other = own.variant(matching: digest, partitions: counts) {
      if ignoresTLS { other.security.mode = own.security.mode }
      settings = zip(Self.values(of: own), Self.values(of: other)).filter { $0 != $1 }
        .map { ($0.flag, $0.text, $1.text) }
    } else {
      settings = [Self.differenceOfMembers(own, digest)]
    }
  }

  private static func values(of node: NodeConfiguration) -> [(flag: String, text: String)] {
    [
      ("--partitions", "--partitions \(node.partitions)"),
      ("--replication", "--replication \(node.replication)"),
      ("--mode", "--mode \(node.defaultMode)"),
      ("--tls-mode", node.security.mode == .require ? "--tls-mode require" : "a weaker TLS mode"),
    ]
  }

  private static func differenceOfMembers(_ own: NodeConfiguration, _ digest: UInt64) -> Setting {
    func matches(_ members: [NodeConfiguration.Member]) -> Bool {
      var tried = own
      tried.members = members
      return tried.creationDigest ^ digest <= 1
    }
    func ids(_ members: [NodeConfiguration.Member]) -> String {
      "the --peers ids " + members.map { "\($0.node.rawValue)" }.joined(separator: ", ")
    }
    let unzoned = own.members.map { NodeConfiguration.Member(node: $0.node, address: $0.address) }
    if matches(unzoned) { return ("--zones", "--zones", "no --zones") }
    // Try the likely lists: this node alone, all nodes but one, and the IDs from 1 to n.
    var lists = [own.members.filter { $0.node == own.node }]
    lists += own.members.map { omitted in own.members.filter { $0 != omitted } }
    lists += (1...UInt32(max(9, own.members.count + 1))).map { count in
      (1...count).map { .init(node: NodeID($0), address: "") }
    }
    if let other = lists.first(where: matches) {
      return ("--peers ids", ids(own.members), ids(other))
    }
    // The names of zones cannot be guessed. Because `--zones` lists every ID, it also differs if
    // the IDs do.
    guard unzoned != own.members else {
      return ("--zones or --peers ids", "no --zones and \(ids(unzoned))", "--zones or other ids")
    }
    let zones = own.members.map { "\($0.node.rawValue)=\($0.zone)" }.joined(separator: ",")
    return ("--zones", "--zones \(zones)", "other --zones")
  }
}

extension NodeConfiguration {
  /// Returns the settings that created the cluster of `map`, found through the creation digest.
  /// Returns `nil` on a node that joined later, and if the founders are not the lowest IDs of the
  /// present `--peers`, with or without the present members.
  package func founding(_ map: ClusterMap) -> NodeConfiguration? {
    let current = map.members.map { Member(node: $0.node, address: $0.address, zone: $0.zone) }
    let all = (current + members.filter { map.member($0.node) == nil }).sorted { $0.node < $1.node }
    var tried = self
    tried.recordedDigest = nil
    for list in [members, all] {
      for count in list.indices.reversed() {
        tried.members = Array(list[...count])
        if let found = tried.variant(matching: creationDigest, partitions: [map.partitions]) {
          return found
        }
      }
    }
    return nil
  }

  /// Returns the settings with the same members that have `digest`, if there are any.
  fileprivate func variant(matching digest: UInt64, partitions: [Int]) -> NodeConfiguration? {
    var tried = self
    for count in partitions {
      for replication in MapLimits.replicationFactors {
        for mode in [KeyspaceMode.cp, .ap] {
          tried.partitions = count
          tried.replication = replication
          tried.defaultMode = mode
          let difference = tried.creationDigest ^ digest
          if difference == 1 { tried.security.mode = security.mode == .require ? .off : .require }
          if difference <= 1 { return tried }
        }
      }
    }
    return nil
  }
}
