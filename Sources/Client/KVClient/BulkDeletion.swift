package import KVBase
package import KVClientCore
internal import KVCommand
internal import KVLeaderless
internal import KVWire

/// Deletes many keys concurrently, each with all of its siblings. It is not atomic.
package struct BulkDeletion: Sendable {
  package enum Limit: Sendable {
    /// After the first keys, no delete starts later than this.
    case time(ContinuousClock.Instant)
    /// A key with siblings gets at most this many deletes.
    case passes(Int)

    fileprivate func allowsDelete(after passes: Int) -> Bool {
      switch self {
      case .time(let end): .now < end
      case .passes(let limit): passes < limit
      }
    }
  }

  package struct Report: Sendable {
    /// The last delete of each key that is gone.
    package var confirmed: [(key: Bytes, outcome: Outcome)] = []
    /// The keys that have lost some siblings, and may have more.
    package var partlyDeleted: [Bytes] = []
    package var isComplete = true
    /// Whether a node holds one of the deletes.
    package var isHeld = false
    /// An unknown outcome takes precedence over a rejection.
    package var failure: KVError?
    /// The size of the siblings that were read.
    package var readBytes: Int = 0

    /// The number of confirmed deletes, without those that are known to have found no key.
    package var deleted: Int {
      confirmed.count {
        if case .applied(.deleted(existed: false, _), _) = $0.outcome { false } else { true }
      }
    }
  }

  private let client: Client
  private let options: CallOptions
  private let keepsSiblings: Bool
  package var keysInFlight: Int

  /// If in doubt, set `keepsSiblings`. In other keyspaces, it only costs a read for each key.
  package init(_ client: Client, _ options: CallOptions, keepsSiblings: Bool, keysInFlight: Int) {
    self.client = client
    self.options = options
    self.keepsSiblings = keepsSiblings
    self.keysInFlight = keysInFlight
  }

  /// Starts no further key after a failure or at the limit, and waits for those in flight.
  package func delete(_ keys: [Bytes], within limit: Limit) async -> Report {
    var rest = keys.dropFirst(keysInFlight)
    var total = Report()
    await withTaskGroup(of: Report.self) { group in
      for key in keys.prefix(keysInFlight) { group.addTask { await delete(key, limit) } }
      for await one in group {
        total.confirmed += one.confirmed
        total.partlyDeleted += one.partlyDeleted
        total.readBytes += one.readBytes
        if one.isHeld { total.isHeld = true }
        if !one.isComplete { total.isComplete = false }
        if total.failure?.outcome != .unknown { total.failure = one.failure ?? total.failure }
        if total.isComplete, limit.allowsDelete(after: 0), let key = rest.popFirst() {
          group.addTask { await delete(key, limit) }
        }
      }
    }
    if !rest.isEmpty { total.isComplete = false }
    return total
  }

  private func delete(_ key: Bytes, _ limit: Limit) async -> Report {
    var superseding = options
    var report = Report()
    var passes = 0
    func unfinished(_ failure: KVError?) -> Report {
      Report(
        partlyDeleted: passes > 0 ? [key] : [], isComplete: false, isHeld: report.isHeld,
        failure: failure)
    }
    repeat {
      var siblings = 0
      if keepsSiblings {
        switch await client.perform(.get(key: key), options) {
        case .values(let found, _):
          guard !found.values.isEmpty else { return report }
          siblings = found.values.count
          for sibling in found.values { report.readBytes += sibling.value?.count ?? 0 }
          superseding.context = found.context.isEmpty ? nil : found.context
        case .record: break
        case let outcome: return unfinished(KVError(outcome))
        }
      }
      let operation = ClientOperation.mutate(key: key, .delete(condition: .always))
      let outcome = await client.perform(operation, superseding)
      switch outcome {
      case .applied(.deleted, _), .stored: report.confirmed = [(key, outcome)]
      default: return unfinished(KVError(outcome))
      }
      if outcome.isHeld { report.isHeld = true }
      // A read returns a limited number of siblings, so a key with several may have more.
      if siblings < 2 { return report }
      passes += 1
    } while limit.allowsDelete(after: passes)
    return unfinished(nil)
  }
}

extension Outcome {
  /// The keys of a scan's page that have a value, or `nil` if the outcome is not a page.
  package var scannedKeys: [Bytes]? {
    switch self {
    case .page(let page): page.records.map(\.key)
    case .keyPage(let page): page.records.filter { !$0.found.values.isEmpty }.map(\.key)
    default: nil
    }
  }

  /// The number of keys that a page of a counted scan stands for.
  package var countedKeys: Int? {
    guard case .page(let page) = self else { return scannedKeys?.count }
    return page.records.reduce(0) { $0 + $1.countedKeys }
  }
}
