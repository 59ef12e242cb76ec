/// A violation of an isolation level, with the transactions that demonstrate it.
struct Anomaly {
  /// The names follow Adya's thesis and Elle. Reports list the kinds in this order.
  enum Kind: String, CaseIterable {
    case inconsistent = "internal"
    case futureRead = "future-read"
    case garbage = "garbage-element"
    case garbageValue = "garbage-value"
    case duplicate = "duplicate-element"
    case abortedRead = "G1a"
    case intermediateRead = "G1b"
    case incompatibleOrder = "incompatible-order"
    case misorderedAppends = "misordered-appends"
    case lostUpdate = "lost-update"
    case writeCycle = "G0"
    case informationCycle = "G1c"
    case singleAntiDependency = "G-single"
    case nonadjacent = "G-nonadjacent"
    case antiDependencies = "G2"
    case noSerialOrder = "no-serial-order"
    case noSnapshotOrder = "no-snapshot-order"

    var meaning: String {
      switch self {
      case .inconsistent: "a read contradicts its own transaction"
      case .futureRead: "a read of a later write of its own transaction"
      case .garbage: "a read of an element that was never appended"
      case .garbageValue: "a read of a value that was never written"
      case .duplicate: "a read that contains an element twice"
      case .abortedRead: "aborted read"
      case .intermediateRead: "intermediate read"
      case .incompatibleOrder: "two reads disagree on the order of a list"
      case .misorderedAppends: "a transaction's appends are incomplete or out of order"
      case .lostUpdate: "two transactions updated the same version of a key"
      case .writeCycle: "write cycle"
      case .informationCycle: "circular information flow"
      case .singleAntiDependency: "a cycle with one anti-dependency"
      case .nonadjacent: "a cycle with several anti-dependencies, none of them consecutive"
      case .antiDependencies: "a cycle with several anti-dependencies"
      case .noSerialOrder, .noSnapshotOrder: "every order of the writes contradicts a read"
      }
    }
  }

  var kind: Kind
  var key: String
  /// History indexes. The explanation calls these transactions T1, T2 and so on.
  var transactions: [Int]
  var explanation: [String]
  /// The labels of the cycle's dependencies, as in `Witness.cycle`.
  var cycle: [String] = []
  var needsRealTime = false

  var name: String { kind.rawValue + (needsRealTime ? "-realtime" : "") }
}

/// Keeps the first anomaly of each kind, so that a badly broken history has a short report.
struct Anomalies {
  private var found: [Anomaly.Kind: Anomaly] = [:]

  var all: [Anomaly] { Anomaly.Kind.allCases.compactMap { found[$0] } }

  mutating func add(
    _ kind: Anomaly.Kind, key: String, _ transactions: [Int], cycle: [String] = [],
    _ explanation: @autoclosure () -> String
  ) {
    guard found[kind] == nil else { return }
    let isRepeated = transactions.count == 2 && transactions[0] == transactions[1]
    found[kind] = Anomaly(
      kind: kind, key: key, transactions: isRepeated ? [transactions[0]] : transactions,
      explanation: [explanation()], cycle: cycle)
  }
}
