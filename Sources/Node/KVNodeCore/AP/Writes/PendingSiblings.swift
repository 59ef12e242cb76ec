internal import KVBase
internal import KVQuorum

/// Values that this replica has let in to keys of `siblings` keyspaces and that an answer of the
/// state may lack, since they are not applied, or were not when it was asked. Each write asks how
/// many siblings there are, and many may do so at once.
struct PendingSiblings: Sendable {
  private struct Value: Sendable {
    let write: UInt64
    let bytes: Int
    /// Zero: it has none yet.
    var version = Version.zero
    var appliedAt: UInt64?
  }

  private struct Key: Sendable {
    /// Writes whose question has no answer, by time.
    var questions: [(write: UInt64, askedAt: UInt64)] = []
    var values: [Value] = []
  }

  private var keys: [KeyName: Key] = [:]
  /// Rises with each question and each value that is applied.
  private var time: UInt64 = 0

  var isEmpty: Bool { keys.isEmpty }

  mutating func asked(_ write: UInt64, _ name: KeyName) {
    time += 1
    keys[name, default: Key()].questions.append((write, time))
  }

  /// What is to be added to `record`, which the state has answered to a question. What lies at or
  /// below `floor` is in it, or superseded.
  func missing(
    from record: QuorumRecord, floor: HybridTime, of name: KeyName
  ) -> (count: Int, bytes: Int) {
    var missing = (count: 0, bytes: 0)
    for value in keys[name]?.values ?? []
    where value.version == .zero
      || value.version.time > floor && !record.seen.contains(value.version)
    {
      missing.count += 1
      missing.bytes += value.bytes
    }
    return missing
  }

  /// The write's question is answered, and its value will be one more.
  mutating func letIn(_ write: UInt64, _ name: KeyName, bytes: Int) {
    keys[name]?.values.append(Value(write: write, bytes: bytes))
    end(write, name)
  }

  mutating func gave(_ version: Version, to write: UInt64, _ name: KeyName) {
    guard let at = position(of: write, name) else { return }
    keys[name]?.values[at].version = version
  }

  mutating func applied(_ write: UInt64, _ name: KeyName) {
    guard let at = position(of: write, name) else { return }
    time += 1
    keys[name]?.values[at].appliedAt = time
    tidy(name)
  }

  /// It was refused, or given up before it had a version.
  mutating func ended(_ write: UInt64, _ name: KeyName) {
    keys[name]?.values.removeAll { $0.write == write }
    end(write, name)
  }

  private func position(of write: UInt64, _ name: KeyName) -> Int? {
    keys[name]?.values.firstIndex { $0.write == write }
  }

  private mutating func end(_ write: UInt64, _ name: KeyName) {
    keys[name]?.questions.removeAll { $0.write == write }
    tidy(name)
  }

  /// Forgets what every answer has found that is still to come.
  private mutating func tidy(_ name: KeyName) {
    let oldest = keys[name]?.questions.first?.askedAt ?? .max
    keys[name]?.values.removeAll { value in value.appliedAt.map { $0 < oldest } ?? false }
    if let key = keys[name], key.questions.isEmpty, key.values.isEmpty { keys[name] = nil }
  }
}
