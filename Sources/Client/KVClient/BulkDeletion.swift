package import KVBase
package import KVClientCore
package import KVCommand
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
    /// The keys whose deletes were rejected or have an unknown outcome.
    package var failedKeys: [Bytes] = []
    /// The size of the siblings that were read.
    package var readBytes: Int = 0

    /// The number of confirmed deletes, without those that are known to have found no key.
    package var deleted: Int {
      confirmed.count {
        switch $0.outcome {
        case .applied(.deleted(let existed, _), _): existed
        case .stored(let receipt): receipt.result != 0
        default: true
        }
      }
    }

    fileprivate mutating func add(_ other: Report) {
      confirmed += other.confirmed
      partlyDeleted += other.partlyDeleted
      readBytes += other.readBytes
      if other.isHeld { isHeld = true }
      if !other.isComplete { isComplete = false }
      failedKeys += other.failedKeys
      if failure?.outcome != .unknown { failure = other.failure ?? failure }
    }
  }

  private let client: Client
  /// The options of the deletes, which the scan for the keys needs too.
  package let options: CallOptions
  package let keepsSiblings: Bool
  private let pages: WritePages?

  /// The keys of one keyspace are not deleted in another that has taken its name since `map`.
  package init(_ client: Client, _ options: CallOptions, in map: ClusterMap) {
    let keyspace: KeyspaceDescriptor? = map.keyspace(named: options.keyspace)
    var planned: CallOptions = options
    planned.plannedKeyspace = keyspace?.id
    self.client = client
    self.options = planned
    // The keyspace can be too new for the map. A wrong guess only costs a read for each key.
    keepsSiblings = keyspace?.keepsSiblings ?? true
    pages = WritePages(client, planned, in: map)
  }

  init(ofSetRows client: Client, _ options: CallOptions) {
    self.client = client
    self.options = options
    keepsSiblings = false
    pages = nil
  }

  /// Starts no further request after a failure or at the limit, and waits for those in flight.
  package func delete(_ keys: [Bytes], atOnce: Int, within limit: Limit) async -> Report {
    var rest: ArraySlice<[Bytes]> =
      (pages?.pages(of: keys, limit: atOnce) ?? keys.map { [$0] })[...]
    var total = Report()
    await withTaskGroup(of: (keys: Int, report: Report).self) { group in
      var room: Int = atOnce
      var mayStart: Bool = true
      while true {
        while mayStart, let page: [Bytes] = rest.first, page.count <= room {
          rest.removeFirst()
          room -= page.count
          group.addTask { (page.count, await delete(page, limit)) }
        }
        guard let ended = await group.next() else { return }
        room += ended.keys
        total.add(ended.report)
        mayStart = total.isComplete && limit.allowsDelete(after: 0)
      }
    }
    if !rest.isEmpty { total.isComplete = false }
    return total
  }

  private func delete(_ keys: [Bytes], _ limit: Limit) async -> Report {
    guard let pages else { return await delete(key: keys[0], limit) }
    let outcomes: [Outcome] = await pages.write(keys.map { ($0, .delete(condition: .always)) })
    var report = Report()
    for (key, outcome) in zip(keys, outcomes) {
      if case .applied(.deleted, _) = outcome {
        report.confirmed.append((key, outcome))
      } else {
        report.add(Report(isComplete: false, failure: KVError(outcome), failedKeys: [key]))
      }
    }
    return report
  }

  private func delete(key: Bytes, _ limit: Limit) async -> Report {
    var superseding = options
    var report = Report()
    var passes = 0
    func unfinished(_ failure: KVError?) -> Report {
      Report(
        partlyDeleted: passes > 0 ? [key] : [], isComplete: false, isHeld: report.isHeld,
        failure: failure, failedKeys: failure == nil ? [] : [key])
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
