internal import JepsenHistory

/// The numbers of a keyspace's lost updates, by cause.
struct LossCounts {
  private let causes: [Guarantees.LossCause]

  init(_ additions: Guarantees.AdditionCounts, _ faults: [FaultRecord]) {
    causes = additions.lost.map { $0.cause(among: faults) }
  }

  var total: Int { causes.count }

  subscript(cause: Guarantees.LossCause) -> Int { causes.count { $0 == cause } }
}

extension Guarantees.LossCause {
  /// The CSS class of the bars.
  var style: String {
    switch self {
    case .fault: "lost"
    case .lag: "lag"
    case .race: "race"
    }
  }

  /// Follows the word "lost" in a label.
  var label: String {
    switch self {
    case .fault: "to the fault"
    case .lag: "to replica lag"
    case .race: "in client races"
    }
  }

  /// Follows the word "lost" in a sentence.
  var reason: String {
    switch self {
    case .fault: "to the fault"
    case .lag: "because a client read from a node that was behind"
    case .race: "because two clients changed one key at once, which also happens without a fault"
    }
  }
}
