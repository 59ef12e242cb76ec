internal import KVBase
internal import KVCommand

/// The limits of Redis commands. See Sources/FrontEnds/KVRedisCommands/README.md.
enum StoreLimits {
  /// No request starts with less time left, because its outcome would probably be unknown.
  static var shortestTimeout: Duration { .milliseconds(100) }
  /// Replaces the standard time limit of a command while a responsive leader has it.
  static var busyTime: TimeAmount { .seconds(60) }
  /// The time for which a refused write is repeated in order to put back a popped element, and the
  /// pause between its calls. The element is then lost.
  static var putBackTime: Duration { .seconds(60) }
  static var putBackPause: Duration { .milliseconds(200) }
  /// The time for which a confirmation is repeated. Its elements have then returned to their keys.
  static var confirmationTime: Duration { .seconds(30) }
  /// The pause between two polls of a WAIT, which doubles.
  static var replicaPolls: ClosedRange<Duration> { .milliseconds(5) ... .milliseconds(200) }
  /// An EXEC that has evaluated commands for this long lets other connections run.
  static var evaluationSlice: Duration { .milliseconds(10) }
  /// Maximum number of keys of an `OptimisticTransaction` that writes. More get an error.
  static var writtenKeys: Int { TransactionLimits.operations }
  /// Maximum number of keys of one that only reads, and of a connection's watched keys. More get an
  /// error.
  static var readKeys: Int { Limits.multiGetKeys }
  /// Maximum number of keys or members of a command on ap counters or sets. More get an error.
  static var mergeableItems: Int { 1024 }
  /// The number of mutations whose results a client session keeps for a retry. A batch whose
  /// replies depend on the results ends here.
  static var retainedResults: Int { 16 }
  /// A batch of writes takes no further command beyond this many bytes of keys and values.
  static var batchBytes: Int { 1 << 20 }
  /// Maximum bytes of values in the replies of one call. A batch of reads ends earlier, and a
  /// single command or an EXEC gets an error and has no effect.
  static var replyBytes: Int { 8 << 20 }
  /// Maximum bytes of the new values at any point of an EXEC, which then gets an error and has no
  /// effect. It is above the limit of a transaction, because a later command may delete a value.
  static var evaluatedBytes: Int { 8 << 20 }
  /// The number of newer SCAN cursors that a cursor survives. It is then lost.
  static var cursors: Int { 4096 }
  /// The time for which a node waits for a cursor that it has requested from the others.
  static var cursorWait: Duration { .milliseconds(250) }
  /// The search for the position of a lost cursor ends after this many pages, or when the command
  /// has less than `timeAfterSearch` left. The scan then starts again.
  static var searchedPages: Int { 256 }
  static var timeAfterSearch: Duration { .milliseconds(1500) }
}
