internal import KVBase

/// The limits of a node's watch polls. Only tests lower them.
struct WatchLimits: Sendable {
  /// Maximum number and size of unanswered polls. Further polls get RESOURCE_EXHAUSTED.
  var node = (polls: 49_152, bytes: 64 << 20)
  var connection = (polls: 16_384, bytes: 32 << 20)
  /// Maximum time for which a poll is parked.
  var wait = TimeAmount.seconds(60)
  /// The work for one reply. The client fetches the rest with its next poll. A reply exceeds this
  /// size only if it has a single entry.
  var reply = WatchWork(bytes: 1 << 20, visits: 16_384)
  /// The work after which further polls wait for the next event loop iteration.
  var iteration = WatchWork(bytes: 1 << 20, visits: 32_768)
  /// Maximum size of the matching changes of one entry. More would not fit in a frame together with
  /// the other parts of a reply, so the cursor gets `tooOld`.
  var entryBytes = Limits.frameBytes - (128 << 10)
}

/// An amount of work for polls.
struct WatchWork: Sendable {
  /// The encoded size of the changes in replies.
  var bytes = 0
  /// The number of changes and cursors that are examined.
  var visits = 0

  func isBelow(_ limit: WatchWork) -> Bool { bytes < limit.bytes && visits < limit.visits }
}
