/// The condition behind a failure, if callers act on it. It complements `Reason`, which tells a
/// client where and when to retry.
package enum FailureCause: UInt8, Sendable, CaseIterable {
  /// A node refuses writes that add data.
  case diskFull = 1
  /// A replica serves no read until it has applied the last step of an entry.
  case largeWrite = 2
  /// A transaction across partitions has locked a key.
  case lock = 3
  /// A Raft group has lost its majority. The reason `noQuorum` is broader: it also covers ap
  /// keyspaces, and a client that reaches no replica.
  case lostMajority = 4
  /// A node sheds load, because its requests keep waiting too long.
  case requestQueue = 5
  /// A node's disk is stalled, or its disk or CPU is much slower than the others, so another
  /// replica should serve.
  case slowDisk = 6

  /// The words by which an operator recognizes the cause in a message.
  package var phrase: String {
    switch self {
    case .diskFull: "disk full"
    case .largeWrite: "applying a large write"
    case .lock: "waiting for unfinished transactions"
    case .lostMajority: "no quorum"
    case .requestQueue: "request queue"
    case .slowDisk: "disk is too slow"
    }
  }
}
