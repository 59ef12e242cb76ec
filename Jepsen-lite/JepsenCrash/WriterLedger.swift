internal import JepsenCluster

/// One client's record of its writes to its private keys and of its increments of the shared
/// counters. The record determines which values a later read may return.
///
/// A write with an unknown outcome may or may not have taken effect. It cannot take effect after
/// the same client's next acknowledged write to that key, because the later write tells the
/// partition to reject the earlier one.
struct WriterLedger: Sendable {
  struct Key: Sendable {
    /// Sequence number of the last write that was acknowledged or that a read returned, or 0 if
    /// there is none.
    var acknowledged: UInt64 = 0
    var version: UInt64 = 0
    /// Sequence numbers of the writes after `acknowledged` whose outcome is unknown, in order.
    var unknown: [UInt64] = []
  }

  struct Counter: Sendable {
    /// The counter values returned by this client's acknowledged increments.
    var sums: [Int64] = []
    var unknown = 0
  }

  let client: Int
  var keys: [Key]
  var counters: [Counter]
  private(set) var lastSequence: UInt64 = 0
  private(set) var acknowledged = 0
  private(set) var reads = 0
  private(set) var refused = 0
  private(set) var unknown = 0
  private(set) var violations: [String] = []
  /// Error messages of the first few failed calls.
  private(set) var failures: [String] = []

  init(client: Int, keys: Int, counters: Int) {
    self.client = client
    self.keys = Array(repeating: Key(), count: keys)
    self.counters = Array(repeating: Counter(), count: counters)
  }

  var operations: Int { acknowledged + reads + refused + unknown }

  func name(ofKey key: Int) -> String { "writer-\(client)-\(key)" }
  static func name(ofCounter counter: Int) -> String { "counter-\(counter)" }

  mutating func nextSequence() -> UInt64 {
    lastSequence += 1
    return lastSequence
  }

  func value(_ sequence: UInt64, bytes: Int) -> String {
    let text = "\(client).\(sequence)."
    return text + String(repeating: "x", count: max(0, bytes - text.utf8.count))
  }

  /// Returns the sequence number in a value, or `nil` if this client did not write the value.
  func sequence(of text: String) -> UInt64? {
    let parts = text.split(separator: ".", maxSplits: 2)
    guard parts.count >= 2, Int(parts[0]) == client else { return nil }
    return UInt64(parts[1])
  }

  // MARK: Writes

  mutating func wrote(_ key: Int, _ sequence: UInt64, version: UInt64) {
    acknowledged += 1
    if version <= keys[key].version {
      violations.append(
        "\(name(ofKey: key)): write \(sequence) was acknowledged with version \(version), but "
          + "version \(keys[key].version) had already been acknowledged")
    }
    keys[key] = Key(acknowledged: sequence, version: version)
  }

  mutating func added(_ counter: Int, sum: Int64) {
    acknowledged += 1
    counters[counter].sums.append(sum)
  }

  /// Records a write whose condition failed. This is a violation because no other client writes the
  /// key, so the condition must hold.
  mutating func conditionFailed(_ key: Int, _ sequence: UInt64, found: UInt64) {
    violations.append(
      "\(name(ofKey: key)): conditional write \(sequence) expected version \(keys[key].version) "
        + "but found version \(found), although no other client writes this key: "
        + "an acknowledged write was lost, or this write took effect twice")
  }

  /// Records a failed call. Only a write, to `key` or to `counter`, can have an unknown outcome.
  mutating func failed(_ what: String, _ result: CallResult, key: Int? = nil, counter: Int? = nil) {
    if failures.count < 4 { failures.append("\(what): \(result.failure ?? "")") }
    guard case .unknown = result.outcome, key != nil || counter != nil else {
      refused += 1
      return
    }
    unknown += 1
    if let key { keys[key].unknown.append(lastSequence) }
    if let counter { counters[counter].unknown += 1 }
  }

  // MARK: Reads

  /// Checks the result of a linearizable read of one of this client's keys. The client must have no
  /// write in flight.
  mutating func found(_ key: Int, _ read: CallResult) {
    reads += 1
    let known = keys[key]
    guard let value = read.value else {
      if known.acknowledged > 0 {
        violations.append(
          "\(name(ofKey: key)) is missing, although write \(known.acknowledged) was acknowledged")
      }
      return
    }
    guard let sequence = sequence(of: value) else {
      violations.append("\(name(ofKey: key)) holds a value that its only writer never wrote")
      return
    }
    if sequence == known.acknowledged {
      if read.version != known.version, known.version > 0 {
        violations.append(
          "\(name(ofKey: key)): write \(sequence) was acknowledged with version \(known.version)"
            + " but was read with version \(read.version): it was applied twice")
      }
    } else if known.unknown.contains(sequence) {
      keys[key] = Key(
        acknowledged: sequence, version: read.version,
        unknown: known.unknown.filter { $0 > sequence })
    } else {
      let later = known.unknown.map { "\($0)" }.joined(separator: ", ")
      violations.append(
        "\(name(ofKey: key)) holds the value of write \(sequence), but the last acknowledged "
          + "write is number \(known.acknowledged)"
          + (later.isEmpty ? "" : " (later writes with unknown outcome: \(later))"))
    }
  }

  /// Checks the final value of a shared counter against the increments that all clients recorded.
  /// Returns the violations.
  static func problems(
    withCounter counter: Int, final: Int64, _ ledgers: [WriterLedger]
  ) -> [String] {
    var sums: [Int64] = []
    var unknown: Int64 = 0
    for ledger in ledgers {
      sums += ledger.counters[counter].sums
      unknown += Int64(ledger.counters[counter].unknown)
    }
    let name = name(ofCounter: counter)
    let known = Int64(sums.count)
    var problems: [String] = []
    if final < known {
      problems.append(
        "\(name) is \(final), but \(known) increments were acknowledged: some were lost")
    }
    if final > known + unknown {
      problems.append(
        "\(name) is \(final), but only \(known) increments were acknowledged and \(unknown) have "
          + "an unknown outcome: some were applied twice")
    }
    sums.sort()
    if let twice = zip(sums, sums.dropFirst()).first(where: { $0 == $1 }) {
      problems.append("\(name): two increments returned the same value \(twice.0)")
    }
    if let last = sums.last, last > final {
      problems.append("\(name) is \(final), but an increment returned the higher value \(last)")
    }
    return problems
  }
}
