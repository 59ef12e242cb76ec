internal import KVBase
internal import KVLeaderless
internal import KVWire

/// The counters to which this replica is coordinating increments.
///
/// An increment must continue the total of the previous one, which a read of the local state shows
/// only once it has been applied. A counter therefore stays here from before an increment's read
/// until that increment is applied, and increments of one key need not wait for each other.
struct OpenCounters: Sendable {
  private struct Entry: Sendable {
    var increments: Int = 0
    /// The merge of the increments' reads and of the increments that have a version.
    var counter: MergeableCounter = MergeableCounter()
    var stable: HybridTime = .zero

    mutating func merge(_ response: ReadResponse) {
      counter.merge(response.record.counter, stableTime: stable, otherStableTime: response.stable)
      stable = max(stable, response.stable)
    }

    mutating func add(
      _ amount: Int64, as version: Version, since: HybridTime, runMilliseconds: UInt64
    ) throws(Failure) -> (update: APRecord, value: Int64) {
      guard let value = Int64(exactly: counter.value &+ Int128(amount)) else {
        throw APRefusals.counterOverflow(counter.value, amount)
      }
      let update: MergeableCounter = counter.add(
        amount, as: version, since: since, runMilliseconds: runMilliseconds)
      return (APRecord(update), value)
    }
  }

  private var entries: [KeyName: Entry] = [:]

  var isEmpty: Bool { entries.isEmpty }

  mutating func open(_ name: KeyName) {
    if entries[name]?.increments != nil {
      entries[name]?.increments += 1
    } else {
      entries[name.detached()] = Entry(increments: 1)
    }
  }

  mutating func merge(_ response: ReadResponse, of name: KeyName) { entries[name]?.merge(response) }

  /// Returns the increment's update and the counter's new value. See `MergeableCounter.add`.
  mutating func add(
    _ amount: Int64, to name: KeyName, as version: Version, since: HybridTime,
    runMilliseconds: UInt64
  ) throws(Failure) -> (update: APRecord, value: Int64) {
    try entries[name, default: Entry()].add(
      amount, as: version, since: since, runMilliseconds: runMilliseconds)
  }

  /// Ends an increment that has been applied, or that will never get a version.
  mutating func close(_ name: KeyName) {
    guard let at = entries.index(forKey: name) else { return }
    entries.values[at].increments -= 1
    if entries.values[at].increments == 0 { entries.remove(at: at) }
  }
}
