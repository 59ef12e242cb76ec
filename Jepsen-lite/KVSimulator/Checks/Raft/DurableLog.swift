import KVBase

/// The durable contents of one replica's log on the simulated disk.
///
/// An entry is durable once a completed sync covers it, even if the node has not been notified yet.
/// An entry no longer counts as durable once a write starts to overwrite it, because either version
/// may survive a power loss.
struct DurableLog: Sendable {
  private enum Write: Sendable {
    case entries(from: UInt64, [EntryFingerprint])
    case reset(base: UInt64, Generation)
    case generation(Generation)
    case hardState(HardState)
    case removed

    var isReset: Bool {
      switch self {
      case .reset, .removed: true
      case .entries, .generation, .hardState: false
      }
    }
  }

  private(set) var base: UInt64 = 0
  /// Fingerprints of the durable entries, starting at index `base + 1`.
  private var fingerprints: [EntryFingerprint] = []
  private(set) var generation: Generation?
  private(set) var hardState = HardState()
  /// Writes that were submitted to the log but are not synced yet, in order. `number` is the
  /// sequence number of the node's log write.
  private var pending: [(number: UInt64, write: Write)] = []

  var last: UInt64 { base + UInt64(fingerprints.count) }
  var hasPending: Bool { !pending.isEmpty }

  // MARK: Submitted writes

  mutating func submitEntries(_ number: UInt64, _ entries: [EntryFingerprint], from index: UInt64) {
    // If a log reset is in flight, these entries belong to the log that follows the reset. They
    // then overwrite none of the durable entries.
    if !pending.contains(where: { $0.write.isReset }) { truncate(from: index) }
    for at in pending.indices {
      guard case .entries(let from, let marks) = pending[at].write else { continue }
      guard from + UInt64(marks.count) > index else { continue }
      pending[at].write = .entries(from: from, Array(marks.prefix(Int(max(index, from) - from))))
    }
    pending.append((number, .entries(from: index, entries)))
  }

  mutating func submitReset(_ number: UInt64, base: UInt64, _ generation: Generation) {
    pending.append((number, .reset(base: base, generation)))
  }

  mutating func submitGeneration(_ number: UInt64, _ generation: Generation) {
    pending.append((number, .generation(generation)))
  }

  mutating func submitHardState(_ number: UInt64, _ state: HardState) {
    pending.append((number, .hardState(state)))
  }

  mutating func submitRemoval(_ number: UInt64) { pending.append((number, .removed)) }

  private mutating func truncate(from index: UInt64) {
    guard index > base, index <= last else { return }
    fingerprints.removeLast(Int(last - index + 1))
  }

  // MARK: Completed syncs

  /// Records a successful sync that covered all log writes up to sequence number `number`.
  mutating func synced(_ number: UInt64) {
    var done = 0
    while done < pending.count, pending[done].number <= number {
      switch pending[done].write {
      case .entries(let from, let entries):
        truncate(from: from)
        if from == last + 1 { fingerprints += entries }
      case .reset(let base, let generation):
        self.base = base
        self.generation = generation
        fingerprints = []
      case .generation(let generation): self.generation = generation
      case .hardState(let state): hardState = state
      case .removed:
        base = 0
        fingerprints = []
        generation = nil
        hardState = HardState()
      }
      done += 1
    }
    pending.removeFirst(done)
  }

  // MARK: Recovery

  /// Returns the first index at which the recovered entry differs from the durable one, if any.
  func firstDifference(foundAfter foundBase: UInt64, _ found: [EntryFingerprint]) -> UInt64? {
    let through = min(last, foundBase + UInt64(found.count))
    var index = max(base, foundBase) + 1
    while index <= through {
      if fingerprints[Int(index - base - 1)] != found[Int(index - foundBase - 1)] { return index }
      index += 1
    }
    return nil
  }

  /// Replaces the contents with the recovered log, because opening a log makes its contents
  /// durable.
  mutating func recover(
    base: UInt64, _ found: [EntryFingerprint], _ hardState: HardState, _ generation: Generation
  ) {
    self.base = base
    fingerprints = found
    self.hardState = hardState
    self.generation = generation
    pending = []
  }
}
