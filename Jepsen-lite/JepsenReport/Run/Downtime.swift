internal import JepsenHistory

/// The times at which nodes were dead or paused. Their clients continue, and call other nodes.
struct Downtime {
  /// Node states are sampled. A change that is this close to the start or the end of its fault is
  /// taken to coincide with it.
  private static let toleranceNanoseconds = 500_000_000

  private var intervals: [Int: [Range<UInt64>]] = [:]

  init(_ run: RunRecord) {
    for state in run.nodeStates where [.down, .paused].contains(state.condition) {
      let faults = run.faults.filter { $0.nodes.contains(state.node) }
      let start = Self.nearest(faults.map(\.startNanoseconds), to: state.startNanoseconds)
      let end = Self.nearest(faults.map(\.endNanoseconds), to: state.endNanoseconds)
      let from = max(start, intervals[state.node]?.last?.upperBound ?? 0)
      if from < end { intervals[state.node, default: []].append(from..<end) }
    }
  }

  private static func nearest(_ edges: [UInt64], to time: UInt64) -> UInt64 {
    let offsets = edges.map(time.distance).filter { abs($0) <= toleranceNanoseconds }
    return time.advanced(by: offsets.min { abs($0) < abs($1) } ?? 0)
  }

  /// The nodes that were down at some time, in ascending order.
  var nodes: [Int] { intervals.keys.sorted() }

  func nanoseconds(of node: Int, in period: Range<UInt64>) -> Int {
    intervals[node]?.reduce(0) { $0 + $1.clamped(to: period).count } ?? 0
  }
}
