internal import JepsenHistory

/// Measures availability as a share of time.
///
/// A client makes one call at a time, so its number of failed calls depends on how fast they fail.
/// The outcome of a call therefore counts from its start until the client's next call.
///
/// A fault may stop only the keys of some replica sets. A client that waits for such a key does not
/// call the others, although they are available. Each replica set therefore has its own timeline,
/// which is weighted by its share of the client's calls.
struct ServiceTimeline {
  /// A call that waited this long during a fault was blocked by it. On a busy machine, ordinary
  /// calls cause shorter waits.
  private static let blockedNanoseconds = 1_000_000_000

  /// The time for which the outcome of one call counts.
  struct Span {
    var time: Range<UInt64>
    var call: FaultPeriods.Call
    /// The node at which the client is placed.
    var node: Int
  }

  /// Disjoint spans in ascending order, indexed by client and then by replica set.
  private var clients: [[[Span]]] = []

  /// - Parameter history: The result of `RunRecord.withEnds`, or the part of some clients.
  init(_ history: [HistoryOperation], _ run: RunRecord) {
    let periods = FaultPeriods(run.faults)
    let edges = run.faults.flatMap { [$0.startNanoseconds, $0.endNanoseconds] }.sorted()
    let byClient = Dictionary(grouping: history, by: run.client)
    for client in 0..<run.clients {
      let node = ComparisonRecord.localNode(of: client, run.nodes)
      let sets = Dictionary(grouping: byClient[client] ?? []) { run.replicaSets[$0.key] ?? [] }
      let timelines = sets.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { set in
        let calls = set.value.map(periods.call)
        let nextStarts = calls.dropFirst().map(\.time) + [run.loadEndNanoseconds]
        return zip(calls, nextStarts).compactMap { call, next -> Span? in
          // An outcome is no evidence for the time after the next fault starts or ends.
          let end = min(next, edges.first { $0 > call.end } ?? .max)
          guard call.time < end, !call.isBorderline || call.isSlow else { return nil }
          return Span(time: call.time..<end, call: call, node: node)
        }
      }
      clients.append(timelines)
    }
  }

  /// Returns the share of `periods` in which calls completed, or `nil` if there were no calls.
  ///
  /// - Parameter downtime: If given, the time in which a client's node was down counts as unserved.
  func availability(during periods: [Range<UInt64>], downtime: Downtime? = nil) -> Double? {
    Self.mean(periods, weight: \.count) { period in
      share(of: period) { span in
        guard span.call.isCompleted else { return 0 }
        guard span.call.end < period.upperBound else {
          return span.time.count >= min(Self.blockedNanoseconds, period.count / 2) ? 0 : nil
        }
        // A client that retries through an outage must not look better than one that is refused.
        guard span.call.time.distance(to: span.call.end) < Self.blockedNanoseconds else { return 0 }
        return span.time.count - (downtime?.nanoseconds(of: span.node, in: span.time) ?? 0)
      }
    }
  }

  /// Returns the share of `period` that `nanoseconds` counts, with equal weight for each client.
  /// The closure receives the spans clamped to `period`, and returns `nil` to leave one out.
  func share(of period: Range<UInt64>, nanoseconds: (Span) -> Int?) -> Double? {
    Self.mean(clients) { timelines in
      Self.mean(timelines, weight: \.count) { spans in
        var counted = 0
        var all = 0
        for var span in spans[spans.countSorted { $0.time.upperBound <= period.lowerBound }...] {
          guard span.time.lowerBound < period.upperBound else { break }
          span.time = span.time.clamped(to: period)
          guard let part = nanoseconds(span) else { continue }
          counted += part
          all += span.time.count
        }
        return all == 0 ? nil : Double(counted) / Double(all)
      }
    }
  }

  /// Returns the weighted mean over the items that have a value.
  private static func mean<Item>(
    _ items: [Item], weight: (Item) -> Int = { _ in 1 }, of value: (Item) -> Double?
  ) -> Double? {
    var sum = 0.0
    var weights = 0.0
    for item in items {
      guard let value = value(item) else { continue }
      sum += value * Double(weight(item))
      weights += Double(weight(item))
    }
    return weights == 0 ? nil : sum / weights
  }
}
