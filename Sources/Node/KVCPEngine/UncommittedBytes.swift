/// Total bytes that the node's group leaders have proposed but not yet applied. Each group also has
/// its own limit (`RaftSettings.uncommittedBytes`). With many busy groups, the node's limit is
/// reached first.
struct UncommittedBytes: Sendable {
  private let limit: Int
  private var bytes = 0
  /// The part of `bytes` that is in the calls of jobs.
  private var callBytes = 0

  init(limit: Int) { self.limit = limit }

  var isFull: Bool { bytes >= limit }
  /// If calls counted against their own entries, a full queue of calls would make every job fail.
  var isFullWithoutCalls: Bool { bytes - callBytes >= limit }
  var hasCalls: Bool { callBytes > 0 }
  var isHalfFullOfCalls: Bool { callBytes >= limit / 2 }
  var isReserveFull: Bool { bytes - CPLimits.reservedBytes(above: limit) >= limit }

  /// One group's contribution to the total.
  struct Share: Sendable {
    private var bytes = 0
    private var callBytes = 0

    mutating func update(_ otherBytes: Int, calls: Int, in all: inout UncommittedBytes) {
      all.bytes += otherBytes + calls - bytes
      all.callBytes += calls - callBytes
      bytes = otherBytes + calls
      callBytes = calls
    }
  }
}
