internal import JepsenHistory

/// The versions of every register, with the transactions that wrote and read them. Transactions are
/// history indexes. Written values are unique, so a read identifies its version.
struct RegisterVersions {
  typealias Problem = AccessCollector.Problem

  struct Version {
    var key: Int
    var value: HistoryValue?
    /// `nil` for the initial version.
    var writer: Int?
    /// The transactions that read this version before they wrote to the key.
    var readers: [Int] = []
    /// The transactions that read it after they wrote to the key. Stable reads rule these out.
    var lateReaders: [Int] = []
  }

  struct Register {
    var key: String
    var initial: Int
    /// The last version that each committed transaction wrote.
    var installed: [Int] = []
    fileprivate var versions: [HistoryValue?: Int]
  }

  let level: Isolation
  private(set) var registers: [Register] = []
  private(set) var versions: [Version] = []
  /// For each transaction, its last version of each key. Empty unless it committed.
  private(set) var writes: [[Int]]
  /// A transaction with an unknown outcome committed if one of its writes was read. Otherwise it is
  /// left out, which changes no recorded read.
  private(set) var isCommitted: [Bool]
  private(set) var anomalies = Anomalies()
  /// The keys are `HistoryValue`s, because those compare by bytes.
  private var numbers: [HistoryValue: Int] = [:]
  private let history: [HistoryOperation]
  private let initial: HistoryValue?

  init(_ history: [HistoryOperation], initial: HistoryValue?, _ level: Isolation) throws(Problem) {
    self.history = history
    self.initial = initial
    self.level = level
    writes = Array(repeating: [], count: history.count)
    isCommitted = history.map { $0.outcome == .ok }
    var steps: [[RegisterStep]] = []
    for (transaction, operation) in history.enumerated() {
      guard let parsed = operation.registerSteps else {
        throw Problem(
          text: "The rw-register model supports only reads and writes, but process"
            + " \(operation.process) ran \(operation.summary).")
      }
      steps.append(parsed)
      for step in parsed where step.isWrite { try write(step, transaction) }
    }
    for transaction in history.indices where history[transaction].outcome == .ok {
      if level.hasStableReads {
        read(steps[transaction], transaction)
      } else {
        readUnstable(steps[transaction], transaction)
      }
    }
    for transaction in history.indices {
      if !isCommitted[transaction] { writes[transaction] = [] }
      for version in writes[transaction] {
        registers[versions[version].key].installed.append(version)
      }
    }
  }

  /// Returns the last version of `key` that `transaction` wrote.
  func version(of key: Int, by transaction: Int) -> Int? {
    writes[transaction].first { versions[$0].key == key }
  }

  private mutating func number(of key: String) -> Int {
    if let known = numbers[.text(key)] { return known }
    numbers[.text(key)] = registers.count
    registers.append(
      Register(key: key, initial: versions.count, versions: [initial: versions.count]))
    versions.append(Version(key: registers.count - 1, value: initial))
    return registers.count - 1
  }

  private mutating func write(_ step: RegisterStep, _ transaction: Int) throws(Problem) {
    let key = number(of: step.key)
    // A client may retry the values of an aborted transaction, unless reads may see them.
    let isDirty = level == .readUncommitted
    if let other = registers[key].versions[step.value],
      isDirty || versions[other].writer.map({ history[$0].mayHaveHappened }) ?? true
    {
      guard isDirty || history[transaction].mayHaveHappened else { return }
      let problem = versions[other].writer == nil ? ", which starts with that value" : " twice"
      throw Problem(
        text: "Value \(step.value?.summary ?? "nil") was written to key \(step.key.displayed)"
          + "\(problem). The rw-register model requires the values of each key to be unique.")
    }
    if let earlier = version(of: key, by: transaction) {
      writes[transaction].removeAll { $0 == earlier }
    }
    writes[transaction].append(versions.count)
    registers[key].versions[step.value] = versions.count
    versions.append(Version(key: key, value: step.value, writer: transaction))
  }

  private mutating func read(_ steps: [RegisterStep], _ transaction: Int) {
    var latest: [Int: RegisterStep] = [:]
    for step in steps {
      let key = number(of: step.key)
      let earlier = latest.updateValue(step, forKey: key)
      guard !step.isWrite else { continue }
      guard let earlier else {
        readExternal(step, key, transaction)
        continue
      }
      if earlier.value != step.value {
        anomalies.add(
          .inconsistent, key: step.key, [transaction],
          "\(Self.fact(step)) after it \(earlier.isWrite ? "wrote" : "read")"
            + " \(earlier.value?.summary ?? "nil").")
      }
    }
  }

  /// Records every read that does not return an earlier write of the same transaction.
  private mutating func readUnstable(_ steps: [RegisterStep], _ transaction: Int) {
    var written: [Int: Set<HistoryValue?>] = [:]
    for step in steps {
      let key = number(of: step.key)
      if step.isWrite {
        written[key, default: []].insert(step.value)
      } else if written[key]?.contains(step.value) != true {
        readExternal(step, key, transaction, isLate: written[key] != nil)
      }
    }
  }

  private mutating func readExternal(
    _ step: RegisterStep, _ key: Int, _ reader: Int, isLate: Bool = false
  ) {
    var fact: String { Self.fact(step) }
    guard let version = registers[key].versions[step.value] else {
      return anomalies.add(
        .garbageValue, key: step.key, [reader], "\(fact), but no transaction wrote it.")
    }
    guard let writer = versions[version].writer else {
      return versions[version].readers.append(reader)
    }
    if writer == reader {
      anomalies.add(
        level.hasStableReads ? .inconsistent : .futureRead, key: step.key, [reader],
        "\(fact) before it wrote that value.")
    } else if !history[writer].mayHaveHappened {
      anomalies.add(
        .abortedRead, key: step.key, [reader, writer],
        "\(fact). T2 wrote that value, but T2 was aborted.")
    } else if !writes[writer].contains(version) {
      anomalies.add(
        .intermediateRead, key: step.key, [reader, writer],
        "\(fact). T2 wrote that value and then another, so T1 saw only part of T2.")
    } else {
      // A dirty read does not prove that its writer committed.
      if level != .readUncommitted { isCommitted[writer] = true }
      if isLate {
        versions[version].lateReaders.append(reader)
      } else {
        versions[version].readers.append(reader)
      }
    }
  }

  private static func fact(_ read: RegisterStep) -> String {
    "T1 read \(read.value?.summary ?? "nil") from key \(read.key.displayed)"
  }
}
