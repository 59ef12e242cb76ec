internal import KVBase
internal import KVCommandLine
internal import KVText

/// Compares the keys, values, revisions and versions that the etcd members store. It reads each
/// member's own copy with serializable range requests, one page at a time.
///
/// etcd's `HashKV` call is not reachable through the JSON gateway of 3.4 and early 3.5 releases.
/// There it shares the path `/v3/maintenance/hash` with `Hash`, which serves the request. `Hash`
/// also covers the other buckets of a member's database, so it does not compare the keys alone.
struct EtcdReplicaComparison {
  private static let pageKeys = 100

  let nodes: Int
  /// Sends a range request to a node.
  let range: (_ node: Int, _ body: String) async -> EtcdEndpoint.Result

  /// The result is inconclusive unless every node returns every page at the same revision.
  func run() async -> Inspection {
    var start: [UInt8] = [0]
    var revisions: Set<Int> = []
    var count = 0
    while true {
      var pages: [JSON] = []
      for node in stride(from: 1, through: nodes, by: 1) {
        switch await range(node, Self.request(from: start)) {
        case .response(let page): pages.append(page)
        case .refused(let reason), .unknown(let reason):
          return inconclusive("n\(node) did not return its keys: \(reason)")
        }
      }
      revisions.formUnion(pages.map { $0["header"]?["revision"]?.integer ?? 0 })
      guard revisions.count == 1, let revision = revisions.first, revision > 0 else {
        return inconclusive("the revisions did not converge: \(revisions.sorted())")
      }
      let records = pages.map { $0["kvs"]?.list ?? [] }
      if let difference = Self.difference(records) {
        return Inspection(
          Self.name, isPassed: false, text: "at revision \(revision), \(difference)")
      }
      count += records[0].count
      guard pages.contains(where: { $0["more"] == .bool(true) }), let last = records[0].last else {
        return Inspection(
          Self.name, isPassed: true,
          text: "\(nodes) nodes store the same \(Measure.counted(count, "key")) at revision "
            + "\(revision)")
      }
      start = Self.key(of: last) + [0]
    }
  }

  private static let name = "all replicas equal"

  private func inconclusive(_ text: String) -> Inspection {
    Inspection(Self.name, isPassed: false, couldCheck: false, text: text)
  }

  /// A `range_end` of one zero byte means no upper bound.
  private static func request(from start: [UInt8]) -> String {
    JSON.object([
      "key": .text(Encodings.base64(start)), "range_end": .text(Encodings.base64([0])),
      "limit": .text("\(pageKeys)"), "serializable": .bool(true),
    ]).line
  }

  private static func key(of record: JSON) -> [UInt8] {
    Encodings.bytes(base64: record["key"]?.text ?? "") ?? []
  }

  /// Names the first key at which a node's page differs from that of n1.
  private static func difference(_ pages: [[JSON]]) -> String? {
    guard let other = pages.firstIndex(where: { $0 != pages[0] }) else { return nil }
    let common = zip(pages[0], pages[other]).prefix { $0 == $1 }.count
    let keys = [pages[0], pages[other]].compactMap { $0.dropFirst(common).first.map(key) }
    let first = keys.min { $0.lexicographicallyPrecedes($1) } ?? []
    return "n1 and n\(other + 1) differ at the key '\(Escaping.printable(first))'"
  }
}
