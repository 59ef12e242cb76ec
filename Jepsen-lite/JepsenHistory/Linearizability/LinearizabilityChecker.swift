/// Checks recorded histories against a model.
///
/// Register and counter histories are split by key, and each key is checked separately. This is
/// sufficient because linearizability is a local property (Herlihy and Wing, 1990).
///
/// If a register's written values are unique, Gibbons and Korach's zone algorithm can usually
/// decide the key without a search (`RegisterZones`). For an undecided key, two searches race:
/// just-in-time linearization and a depth-first search. The keys take turns, each for a limited
/// number of search steps, so that a hard key does not starve the others. The other models have
/// their own algorithms, in the `Models` directory.
package struct LinearizabilityChecker: Sendable {
  package enum Model: String, Sendable, CaseIterable {
    /// Operations: read, write, cas, delete. The register starts as `initial`, absent by default.
    case register
    /// Operations: read, add. The counter starts at `initial` or 0. An absent counter reads as 0.
    case counter
    /// Operations: append, and read of the whole list.
    case list
    /// Operations: add, and read of the whole set.
    case set
    /// Operations: transfer, and read of all balances.
    case bank
    /// Operations: write, delete and cas on single keys, and scan of the keys under a prefix.
    case scan
    /// Operations: generate.
    case ids
    /// Operations: acquire, release, and writes guarded by the lock.
    case locks
  }

  package enum FailedCas: String, Sendable, CaseIterable {
    /// A failed cas observed a value other than the expected one.
    case observed
    /// A cas may fail for any reason, so a failure carries no information.
    case ignored
  }

  /// The result for one key.
  package enum KeyVerdict: Hashable, Sendable {
    case linearizable
    /// The key is not linearizable. The string describes the offending operations, as narrowly as
    /// the check could identify them.
    case violated(String)
    /// The check stopped without a decision after `steps` steps. For models other than register and
    /// counter, `steps` is just the step limit.
    case unknown(steps: Int)
  }

  package struct Bounds: Hashable, Sendable {
    /// Maximum number of search steps per key, summed over the breadth-first and the depth-first
    /// search.
    package var maximumSteps: Int
    /// Time limit. If `nil`, no clock is read and the result is deterministic.
    package var seconds: Double?
    /// Approximate memory limit in bytes, shared by the searches of the undecided keys. A search
    /// that exceeds its share is abandoned.
    package var bytes: Int

    package init(
      maximumSteps: Int = Int.max, seconds: Double? = 60, bytes: Int = 2 << 30
    ) {
      self.maximumSteps = maximumSteps
      self.seconds = seconds
      self.bytes = bytes
    }
  }

  package var bounds: Bounds
  /// Initial value of a register, a counter or a bank; `nil` means absent.
  package var initial: HistoryValue?
  package var failedCas: FailedCas
  /// Whether a bank balance may be negative.
  package var allowsNegativeBalances = true
  /// Lease duration of a lock, measured from the start of the acquire. Once the lease expires,
  /// another process may take the lock. If `nil`, only a release frees the lock.
  package var lockLeaseNanoseconds: UInt64?

  /// Creates a checker with a step limit and no time limit.
  package init(maximumSteps: Int = 5_000_000) {
    self.init(bounds: Bounds(maximumSteps: maximumSteps, seconds: nil))
  }

  package init(
    bounds: Bounds, initial: HistoryValue? = nil, failedCas: FailedCas = .observed
  ) {
    self.bounds = bounds
    self.initial = initial
    self.failedCas = failedCas
  }

  /// Checks all keys and returns one combined verdict.
  package func check(_ history: [HistoryOperation], model: Model) -> Verdict {
    switch model {
    case .register, .counter: checkKeys(history, model)
    case .list: ListModel.check(history, bounds)
    case .set: SetModel.check(history, bounds)
    case .bank: BankModel.check(history, self)
    case .scan: ScanModel.check(history)
    case .ids: UniqueIDModel.check(history)
    case .locks: LockModel.check(history, leaseNanoseconds: lockLeaseNanoseconds)
    }
  }

  /// Checks each key against the model that `model` returns for it (register or counter). Returns
  /// the keys that were not found linearizable, sorted, with their verdicts.
  package func check(
    _ history: [HistoryOperation], model: (_ key: String) -> Model
  ) -> [(key: String, verdict: KeyVerdict)] {
    let groups = KeyGroups(history)
    var found: [(key: String, verdict: KeyVerdict)] = []
    for (number, key) in groups.keys.enumerated() {
      let verdict = keyVerdict(history, groups.operations(of: number), model(key))
      if verdict != .linearizable { found.append((key, verdict)) }
    }
    return found
  }

  /// Checks operations that all have the same key.
  package func checkKey(_ operations: [HistoryOperation], model: Model) -> KeyVerdict {
    keyVerdict(operations, operations.indices.map { Int32($0) }[...], model)
  }

  private func keyVerdict(
    _ history: [HistoryOperation], _ positions: ArraySlice<Int32>, _ model: Model
  ) -> KeyVerdict {
    guard model == .register || model == .counter else {
      let verdict = check(positions.map { history[Int($0)] }, model: model)
      return switch verdict.status {
      case .passed: .linearizable
      case .violated: .violated(verdict.text)
      case .unknown, .invalid: .unknown(steps: bounds.maximumSteps)
      }
    }
    var key = KeyDecision(history, positions, self, isCounter: model == .counter)
    let deadline = Deadline(bounds.seconds)
    var slice = KeyDecision.firstSlice
    while key.state == .open && !deadline.hasExpired {
      key.run(steps: slice, bounds)
      slice = min(slice * 2, KeyDecision.largestSlice)
    }
    return switch key.state {
    case .linearizable: .linearizable
    case .violated: .violated(key.problem?.text ?? key.shortText(history))
    case .open, .abandoned: .unknown(steps: key.work)
    }
  }
}

/// A time limit for a search. With a `nil` limit it never expires and reads no clock.
package struct Deadline: Sendable {
  private let clock: RunClock?
  private let nanoseconds: UInt64

  package init(_ seconds: Double?) {
    clock = seconds.map { _ in RunClock() }
    nanoseconds = UInt64((seconds ?? 0) * 1e9)
  }

  package var hasExpired: Bool { clock.map { $0.now > nanoseconds } ?? false }
}
