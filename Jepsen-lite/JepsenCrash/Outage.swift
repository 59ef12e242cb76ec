internal import JepsenCluster
internal import KVBase

/// How long partitions were unavailable after a fault, in nanoseconds. The durations are computed
/// from the operations that `Probe` issues once per millisecond.
struct Outage: Sendable {
  /// The longest interval in which no operation succeeded on any of the measured partitions.
  var overall: UInt64
  /// The longest outage of an individual partition: an interval in which none of that partition's
  /// operations succeeded.
  var worstPartition: UInt64
  /// The longest interval without a success before the fault. This baseline shows the delay caused
  /// by the machine and the measuring client.
  var before: UInt64
  /// Number of successful operations before the fault, and how many of them were served by the node
  /// that was then killed or stopped.
  var successesBefore = 0
  var servedByVictim = 0
  /// Number of operations that the surviving nodes served after the fault.
  var servedByOthers = 0

  /// - Parameters:
  ///   - operations: The probe's completed operations.
  ///   - from: Start of the measurement window.
  ///   - until: End of the window. The outage of a partition that has not recovered ends at this
  ///     time.
  init(
    _ operations: [Probe.Operation], targets: Int, victim: Int, from: Instant, faultAt: Instant,
    until: Instant
  ) {
    var all: [UInt64] = []
    var each = [[UInt64]](repeating: [], count: targets)
    for operation in operations {
      guard operation.result.outcome == .done, let node = operation.result.node else { continue }
      if operation.end < faultAt {
        successesBefore += 1
        if node == victim { servedByVictim += 1 }
      } else if node != victim {
        servedByOthers += 1
      }
      guard operation.end >= from, operation.end <= until else { continue }
      all.append(operation.end.nanoseconds)
      each[operation.target].append(operation.end.nanoseconds)
    }
    let first = from.nanoseconds
    let last = until.nanoseconds
    overall = Self.longestGap(all, from: first, until: last)
    worstPartition =
      each.map { Self.longestGap($0, from: first, until: last) }.max() ?? last - first
    before = Self.longestGap(
      all.filter { $0 < faultAt.nanoseconds }, from: first, until: faultAt.nanoseconds)
  }

  /// Returns the longest interval between `from` and `until` that contains no success.
  static func longestGap(_ successes: [UInt64], from: UInt64, until: UInt64) -> UInt64 {
    var last = from
    var longest: UInt64 = 0
    for success in successes.sorted() where success >= from && success <= until {
      longest = max(longest, success - last)
      last = success
    }
    return max(longest, until - last)
  }
}
