import KVBase
import KVCommand
import KVSaga
import KVState

/// What sagas have left when all has come to rest, told by the state of one node: each account has
/// what the completed ones have added to it, no more and no less.
struct SagaChecks {
  private var balances: [Bytes: Int64] = [:]
  private var expected: [Bytes: Int64] = [:]
  /// By outcome.
  private(set) var counts: [String: Int] = [:]
  private var unfinished: [String] = []
  /// Steps in the ap keyspace that have taken effect: their keys, and the times of their versions.
  private(set) var notes: [(key: Bytes, time: HybridTime)] = []
  /// What examples have made.
  private(set) var records: [String: String] = [:]

  /// Whether others than sagas write such records. The keys of accounts and of examples are words.
  static func isOfOthers(_ keyspace: KeyspaceID, _ key: Bytes) -> Bool {
    keyspace < .sagas && !key.hasPrefix(Bytes(Workload.account))
      && !key.array.contains(UInt8(ascii: "/"))
  }

  /// The state of a group.
  mutating func add(_ image: StateImage) throws(WireError) {
    for (keyspace, key, record) in try image.records() {
      if keyspace == .sagas {
        add(try SagaRecord(decoding: record.value))
      } else if keyspace < .sagas, key.hasPrefix(Bytes(Workload.account)) {
        balances[key] = DecimalText.parse(record.value) ?? .min
      } else if keyspace < .sagas, !Self.isOfOthers(keyspace, key) {
        records[key.text ?? "\(key)"] = record.value.text
      }
    }
  }

  private mutating func add(_ record: SagaRecord) {
    guard let outcome = record.outcome else {
      unfinished.append("\(record.id) has not ended: \(record.state)")
      return
    }
    counts["\(outcome)", default: 0] += 1
    if record.runs > 1 { counts["begun anew", default: 0] += 1 }
    guard outcome == .completed else { return }
    for (operation, result) in zip(record.operations, record.results) where operation.isQuorum {
      guard case .written(let version)? = result else {
        unfinished.append("\(record.id) is completed, and \(operation.key) was not written")
        continue
      }
      notes.append((operation.key, HybridTime(version.rawValue)))
    }
    for operation in record.operations where operation.key.hasPrefix(Bytes(Workload.account)) {
      guard case .add(let add) = operation.mutation else { continue }
      expected[operation.key, default: 0] += add.delta
    }
  }

  var problems: [String] {
    unfinished
      + Set(balances.keys).union(expected.keys).sorted().compactMap { key in
        let (found, due) = (balances[key] ?? 0, expected[key] ?? 0)
        return found == due
          ? nil : "\(key) is \(found), and the completed sagas have made it \(due)"
      }
  }
}
