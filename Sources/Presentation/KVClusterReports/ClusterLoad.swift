package import KVBase
package import KVClient
package import KVClientCore
package import KVCommand
internal import KVCommandLine
internal import KVWire

/// The busiest keyspaces, partitions and keys, summed over the nodes' reports.
package struct ClusterLoad: Sendable {
  /// The fields that do not apply to a list have their default values.
  private struct Subject: Hashable, Comparable {
    var keyspace = KeyspaceID.system
    var partition: UInt16 = 0
    var key = Bytes()
    var keyHash: UInt64 = 0

    /// A truncated key can end inside a UTF-8 sequence, and would then not be shown as text.
    var shownKey: Bytes {
      guard keyHash != 0, let lead = (0..<key.count).last(where: { key[$0] >= 0xC0 })
      else { return key }
      let sequenceLength = (~key[lead]).leadingZeroBitCount
      let isCut = sequenceLength <= 4 && lead + sequenceLength > key.count
      return isCut && key[0..<lead].text != nil ? key[0..<lead] : key
    }

    static func < (a: Self, b: Self) -> Bool {
      (a.keyspace, a.partition, a.key, a.keyHash) < (b.keyspace, b.partition, b.key, b.keyHash)
    }
  }

  /// Operations per second.
  private struct Rates {
    var reads = 0.0
    var writes = 0.0

    var cells: [String] { [Measure.decimal(reads), Measure.decimal(writes)] }
    var jsonMembers: [JSON.Member] {
      [("reads_per_second", reads), ("writes_per_second", writes)].map {
        .init($0, .number(($1 * 10).rounded() / 10))
      }
    }
  }

  private typealias List = [(key: Subject, value: Rates)]

  private var names: [KeyspaceID: String] = [:]
  private var keyspaces: List = []
  private var partitions: List = []
  private var keys: List = []
  /// The nodes whose requests are missing from the rates.
  package private(set) var failures: [(node: NodeID, error: KVError)] = []
  /// See `UsageReport.certificateExpiry`.
  package private(set) var certificateExpiries: [NodeID: UInt64] = [:]

  package init() {}

  init(_ map: ClusterMap, _ outcomes: [(node: NodeID, outcome: Outcome)]) {
    for keyspace in map.keyspaces { names[keyspace.id] = keyspace.name }
    var sums = [[Subject: Rates]](repeating: [:], count: 3)
    for (node, outcome) in outcomes.sorted(by: { $0.node < $1.node }) {
      guard case .usage(let report) = outcome else {
        failures.append((node, KVError(outcome)))
        continue
      }
      if report.certificateExpiry != 0 { certificateExpiries[node] = report.certificateExpiry }
      let seconds = Double(max(report.windowMilliseconds, 1000)) / 1000
      for load in report.load where names[load.keyspace] != nil {
        let keyspace = load.keyspace
        let partition = load.partition.rawValue
        // The rows of a set count for its key, which is complete even if the member is truncated.
        let key: Bytes = map.keyspace(keyspace)?.routingKey(of: load.key) ?? load.key
        let keyHash: UInt64 = key.count < load.key.count ? 0 : load.keyHash
        let subjects = [
          Subject(keyspace: keyspace), Subject(partition: partition),
          Subject(keyspace: keyspace, partition: partition, key: key, keyHash: keyHash),
        ]
        for (at, subject) in subjects.prefix(load.key.isEmpty ? 2 : 3).enumerated() {
          sums[at][subject, default: Rates()].reads +=
            Double(UInt32(clamping: load.reads)) / seconds
          sums[at][subject]?.writes += Double(UInt32(clamping: load.writes)) / seconds
        }
      }
    }
    let lists: [List] = sums.map { sum in
      sum.sorted { a, b in
        let first = a.value.reads + a.value.writes
        let second = b.value.reads + b.value.writes
        return first == second ? a.key < b.key : first > second
      }
    }
    keyspaces = lists[0]
    partitions = lists[1]
    keys = lists[2]
  }

  package static func fetch(_ map: ClusterMap, _ client: Client, _ options: CallOptions) async
    -> Self
  {
    await withTaskGroup(of: (NodeID, Outcome).self) { group in
      for node in map.members.map(\.node) {
        group.addTask { (node, await client.perform(.usage(node, .load), options)) }
      }
      var outcomes: [(node: NodeID, outcome: Outcome)] = []
      for await (node, outcome) in group { outcomes.append((node, outcome)) }
      return Self(map, outcomes)
    }
  }

  /// `keyMembers` returns the fields for a key, or `nil` to leave the key out.
  package func json(limit: Int, keyMembers: (KeyspaceID, Bytes) -> [JSON.Member]?) -> JSON {
    func name(_ subject: Subject) -> JSON.Member {
      .init("keyspace", .text(names[subject.keyspace] ?? ""))
    }
    func partition(_ subject: Subject) -> JSON.Member {
      .init("partition", .unsigned(UInt64(subject.partition)))
    }
    var shown: [JSON] = []
    for (subject, rates) in keys where shown.count < limit {
      guard var members = keyMembers(subject.keyspace, subject.shownKey) else { continue }
      members += [
        .init("truncated", .bool(subject.keyHash != 0)), name(subject), partition(subject),
      ]
      shown.append(.object(members + rates.jsonMembers))
    }
    let byKeyspace: [JSON] = keyspaces.prefix(limit).map { .object([name($0)] + $1.jsonMembers) }
    let byPartition: [JSON] = partitions.prefix(limit).map {
      .object([partition($0)] + $1.jsonMembers)
    }
    return .object([
      "keyspaces": .array(byKeyspace), "partitions": .array(byPartition), "keys": .array(shown),
      "missing_nodes": .array(failures.map(\.node.json)),
    ])
  }

  /// Returns a table for each list that has rows. `keyText` formats a key.
  package func text(limit: Int, keyText: (Bytes) -> String) -> String {
    guard !keyspaces.isEmpty else { return "no recent reads or writes\n" }
    func table(_ columns: [Table.Column], _ list: List, _ cells: (Subject) -> [String]) -> String {
      var table = Table([.right("READS/S"), .right("WRITES/S")] + columns)
      for (subject, rates) in list.prefix(limit) { table.add(rates.cells + cells(subject)) }
      return table.text()
    }
    var tables = [
      table([.left("KEYSPACE")], keyspaces) { [names[$0.keyspace] ?? ""] },
      table([.left("PARTITION")], partitions) { ["\($0.partition)"] },
    ]
    let hot = table([.left("KEYSPACE"), .left("PARTITION"), .left("KEY")], keys) {
      let key = keyText($0.shownKey) + ($0.keyHash == 0 ? "" : "…")
      return [names[$0.keyspace] ?? "", "\($0.partition)", key]
    }
    tables.append(keys.isEmpty ? "no key stands out among those that you may read\n" : hot)
    return tables.joined(separator: "\n")
  }
}
