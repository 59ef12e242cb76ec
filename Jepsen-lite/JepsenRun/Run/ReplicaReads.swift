internal import JepsenCluster
internal import JepsenHistory
internal import JepsenNetwork
internal import JepsenSupport

/// Checks that the replicas have converged after healing. Reads up to `maximumKeys` keys, each from
/// every node that replicates it according to the current cluster map. The values that clients see
/// must be equal byte for byte.
///
/// While one node is read, clients are cut off from all other nodes, so that no other node can
/// serve the read.
struct ReplicaReads {
  static let name = "every node holds the same records"
  /// Maximum number of keys to read. The verdict reports how many were skipped.
  private static let maximumKeys = 5_000
  /// Time limit for reading all keys from one node. It allows for replica lag, and for the client
  /// to find that node while the others are blocked.
  private static let timeout: Duration = .seconds(15)

  let cluster: LocalCluster
  /// The first unused client number.
  let firstClient: Int
  /// Creates a client with the given number. It connects through the proxies that all clients
  /// share.
  let connect: (_ number: Int, _ node: Int) async throws -> any SystemClient
  /// Read level. The default, `stale`, returns the node's local data.
  var level = Call.Level.stale

  /// The results of reading one node, for each key that the node replicates. A result is `nil` if
  /// the node did not serve the read.
  typealias Found = [String: CallResult?]

  func verdict(_ history: [HistoryOperation]) async -> Verdict {
    let all = Set(history.lazy.flatMap(Self.recordKeys)).sorted()
    let keys = Array(all.prefix(Self.maximumKeys))
    let began = ContinuousClock.now
    guard !keys.isEmpty else { return Self.check([], keys: [], skipped: 0) }
    var found = await ClusterWait(HarnessLimits.convergence, cluster.stalls).verdict {
      await compareReplicas(at: keys, skipped: all.count - keys.count)
    }
    if found.status == .passed {
      let time = (ContinuousClock.now - began) / .seconds(1)
      found.text += ", within \(Tenths.text(time)) s after healing"
    }
    return found
  }

  private static func recordKeys(of operation: HistoryOperation) -> [String] {
    switch operation.kind {
    case .scan, .transfer: []
    default: operation.keys
    }
  }

  private func compareReplicas(at keys: [String], skipped: Int) async -> Verdict {
    var found: [(node: Int, records: Found)] = []
    let control = cluster.system?.memberControl
    _ = await control?.view()
    for node in cluster.present {
      let held = keys.filter { control?.holders(of: $0)?.contains(node) ?? true }
      found.append((node, await read(held, from: node)))
    }
    return Self.check(found, keys: keys, skipped: skipped)
  }

  private func read(_ keys: [String], from node: Int) async -> Found {
    var rule = LinkRule.cut
    rule.resets = true
    var rules: [Link: LinkRule] = [:]
    for other in 1...cluster.layout.nodes where other != node {
      for link in Link.clients(other) { rules[link] = rule }
    }
    let token = cluster.linkRules.addLayer(rules)
    defer { cluster.linkRules.removeLayer(token) }
    guard let client = try? await connect(firstClient + node, node) else {
      return Dictionary(uniqueKeysWithValues: keys.map { ($0, nil) })
    }
    var found: Found = [:]
    let wait = ClusterWait(Self.timeout, cluster.stalls)
    for key in keys {
      var answer: CallResult?
      while !wait.isOver {
        let tried = await client.perform(.read(key: key, level), timeout: .seconds(1))
        if tried.outcome == .done, tried.node.map({ Int($0) == node }) ?? true {
          answer = tried
          break
        }
        try? await Task.sleep(for: .milliseconds(20))
      }
      found[key] = .some(answer)
    }
    await client.close()
    return found
  }

  static func check(
    _ found: [(node: Int, records: Found)], keys: [String], skipped: Int
  ) -> Verdict {
    let method = "reading each node's local copy"
    var unread = 0
    for key in keys {
      var first: (node: Int, values: [String])?
      if !found.contains(where: { $0.records[key] != nil }) { unread += 1 }
      for (node, records) in found {
        guard let read = records[key] else { continue }
        guard let answer = read else {
          unread += 1
          continue
        }
        guard let before = first else {
          first = (node, answer.values)
          continue
        }
        if before.values.map({ Array($0.utf8) }) != answer.values.map({ Array($0.utf8) }) {
          return Verdict(
            name, .violated, method: method,
            text: "replicas differ: key \(key) is \(shown(before.values)) on n\(before.node) and "
              + "\(shown(answer.values)) on n\(node)")
        }
      }
    }
    let reads = found.reduce(0) { $0 + $1.records.count }
    let remaining = skipped > 0 ? "; \(skipped) more keys were skipped" : ""
    guard unread == 0, !keys.isEmpty else {
      return Verdict(
        name, .unknown, method: method,
        text: keys.isEmpty
          ? "there are no keys to read"
          : "can't compare the replicas: \(unread) of \(reads) reads got no response" + remaining)
    }
    return Verdict(
      name, .passed, method: method,
      text: "read \(reads) copies of \(keys.count) keys on \(found.count) nodes: all equal"
        + remaining)
  }

  private static func shown(_ values: [String]) -> String {
    values.isEmpty
      ? "absent"
      : values.map { $0.count <= 60 ? "'\($0)'" : "'\($0.prefix(60))…'" }.joined(separator: " and ")
  }
}
