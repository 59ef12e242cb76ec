/// A kind of run that should catch a planted fault: a simulation or a run on real processes.
enum SelfTestBackend: Hashable, Sendable {
  /// `jepsen-lite sim` with the given profile, until a seed finds a violation.
  case simulation(profile: String)
  /// `jepsen-lite run` on real processes.
  case run(workload: String, nemesis: String, extra: [String] = [])

  /// The label of this kind of run in the result table.
  var text: String {
    switch self {
    case .simulation(let profile): "sim \(profile)"
    case .run(let workload, let nemesis, let extra):
      (["run \(workload)", nemesis] + extra).joined(separator: " ")
    }
  }

  /// The checks of `jepsen-lite run` whose violation counts as catching a planted fault. Empty for
  /// a simulation, because `jepsen-lite sim` itself reports whether an expected check failed.
  ///
  /// Other failures, such as a node that exits, do not count. They show that the fault does harm,
  /// but not that a check detects it.
  var verdicts: [String] {
    switch self {
    case .simulation: []
    case .run(let workload, _, _):
      [
        "linearizability of \(workload)s", "no acknowledged write lost",
        "no deleted value returned", "strict serializability", "transactions are strictly",
        "records expire on time", "watches deliver", "locks exclude and fence",
        "exact totals with transactions", "no lock remains", "sagas were completed or compensated",
        "every checkout ends", "charges match the checkouts",
        "each increment counts at most once", "no acknowledged increment lost",
        "no acknowledged member lost",
      ]
    }
  }

  var isSimulation: Bool {
    if case .simulation = self { true } else { false }
  }
}

/// A planted fault and the backends that should catch it.
struct SelfTestFault: Hashable, Sendable {
  var name: String
  /// A one-line description of the bug.
  var text: String
  var backends: [SelfTestBackend]

  init(_ name: String, _ text: String, _ backends: [SelfTestBackend]) {
    self.name = name
    self.text = text
    self.backends = backends
  }
}
