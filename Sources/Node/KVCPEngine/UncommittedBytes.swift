/// Total bytes that the node's group leaders have proposed but not yet applied. Each group also has
/// its own limit (`RaftSettings.uncommittedBytes`). With many busy groups, the node's limit is
/// reached first.
struct UncommittedBytes: Sendable {
  private let limit: Int
  private var bytes = 0
  /// The part of `bytes` that is in `WaitingWrites` or in running calls.
  private(set) var waitingBytes: Int = 0
  /// The saga entries in `WaitingWrites`, whatever they wait for.
  private(set) var sagaBytes: Int = 0

  /// Saga entries get at least this much room, because a refused one waits for its resend.
  private static var minimumSagaBytes: Int { 1 << 20 }

  init(limit: Int) { self.limit = limit }

  var isFull: Bool { bytes >= limit }
  /// The limit for the entries of jobs and sagas, which full queues must not keep out of the log.
  var isFullWithoutWaiting: Bool { bytes - waitingBytes >= limit }
  var isHalfFullOfWaiting: Bool { waitingBytes >= limit / 2 }
  var isReserveFull: Bool { bytes - waitingBytes - CPLimits.reservedBytes(above: limit) >= limit }

  /// An entry may need a place behind a job before it can leave its place in the queue for the log.
  func hasRoomForSagaEntry(waitingFor reason: WaitReason) -> Bool {
    sagaBytes < max(limit / 8, Self.minimumSagaBytes) * (reason == .logSpace ? 1 : 2)
  }

  /// One group's contribution to the total.
  struct Share: Sendable {
    private var bytes = 0
    private var waitingBytes = 0
    private var sagaBytes: Int = 0

    mutating func update(
      _ otherBytes: Int, waiting: Int, sagas: Int, in all: inout UncommittedBytes
    ) {
      all.sagaBytes += sagas - exchange(&sagaBytes, with: sagas)
      all.bytes += otherBytes + waiting - bytes
      all.waitingBytes += waiting - waitingBytes
      bytes = otherBytes + waiting
      waitingBytes = waiting
    }
  }
}
