/// Total bytes that the node's group leaders have proposed but not yet applied. Each group also has
/// its own limit (`RaftSettings.uncommittedBytes`). With many busy groups, the node's limit is
/// reached first.
struct UncommittedBytes: Sendable {
  private let limit: Int
  private var bytes = 0

  init(limit: Int) { self.limit = limit }

  var isFull: Bool { bytes >= limit }
  var isReserveFull: Bool { bytes - CPLimits.reservedBytes(above: limit) >= limit }

  /// One group's contribution to the total.
  struct Share: Sendable {
    private var bytes = 0

    mutating func update(_ bytes: Int, in all: inout UncommittedBytes) {
      all.bytes += bytes - self.bytes
      self.bytes = bytes
    }
  }
}
