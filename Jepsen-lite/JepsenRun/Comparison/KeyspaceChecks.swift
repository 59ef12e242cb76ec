internal import JepsenHistory
internal import JepsenReport

/// Checks the history of one keyspace of a comparison. Linearizability is checked in every
/// keyspace, whether or not the keyspace guarantees it.
struct KeyspaceChecks {
  private(set) var verdicts: [Verdict] = []
  private(set) var linearizability = Linearizability()

  /// - Parameter checks: The checks of a `ShopWorkload`.
  init(_ checks: [Check], _ history: [HistoryOperation], finalFrom: UInt64) {
    let checker = RunChecker(history, finalFrom: finalFrom)
    let hasSetCheck = checks.contains(.of(.sets, .linearizable(.set)))
    for check in checks + (hasSetCheck ? [] : [.of(.sets, .ifLinearizable(.set))]) {
      let found = checker.verdicts(of: [check])
      verdicts += found
      switch check {
      case .of(let part, .linearizable), .of(let part, .ifLinearizable):
        // A history without reads passes, but proves nothing.
        let hasRead = history.contains { part.has($0) && $0.kind == .read && $0.outcome == .ok }
        let answer: Linearizability.Answer =
          switch found[0].status {
          case .violated: .no
          case .passed where hasRead: .yes
          default: .undecided
          }
        if part == .sets {
          linearizability.sets = answer
        } else {
          linearizability.registers = answer
        }
      default: break
      }
    }
  }
}
