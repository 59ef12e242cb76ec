package import KVBase
package import KVNodeContract
internal import KVState

/// The limits that the driver enforces. The simulator lowers them, so that its small workloads
/// reach them.
package struct DriverLimits: Sendable {
  /// Maximum number of short ap pages that one background job reads. Further ones start another.
  static var sharedPages: Int { 64 }

  /// The time without requests or background work after which a node may omit ticks.
  static var sleepDelay: TimeAmount { .milliseconds(500) }
  /// Maximum time for which a leader job waits for a thread. It is then started again.
  static var jobWait: TimeAmount { .milliseconds(100) }
  /// The number of users whose last leader job is remembered. Any other user precedes them.
  static var servedUsers: Int { 64 }
  /// The bytes that one step saves of a quarantined replica. Snapshots wait for the same thread.
  static var savedRowBytes: Int { 1 << 20 }

  /// Bytes of replies in one event loop iteration after which further reads wait for the next.
  package var turnReplyBytes = 4 << 20
  /// Maximum number of concurrent client reads from disk; others wait. The first limit is for
  /// single records. The second is for scans and multi-gets, whose replies can be megabytes each.
  /// An authenticated user gets at most half of each.
  package var recordReads = 32
  package var pageReads = 8
  /// Maximum bytes of values that a node's ap reads hold while they wait for other replicas.
  /// Further reads wait, because all of these values could be sent to one client at once.
  package var apReadBytes = 16 << 20
  /// Maximum time a congested client may read none of its replies. It is then disconnected.
  package var longestCongestion = TimeAmount.seconds(30)
  /// Maximum bytes of records that are being read in order to apply entries. Other groups wait.
  package var lookupBytes = StateLimits.nodeLookupBytes
  /// Maximum time per event loop iteration for follow-up work that the node generates itself. The
  /// rest waits until sockets and timers have been serviced.
  package var turnLength = TimeAmount.milliseconds(5)
  /// The rows after which a slice of ap entries ends. It takes about half of `turnLength`.
  package var sliceRows: Int = 512
  /// Minimum time between two saves of the commit marks. A node that restarts without a majority
  /// may lack the entries that it applied during this time before its crash.
  package var commitMarkInterval = TimeAmount.milliseconds(500)
  /// Maximum number of requests in flight whose results and latencies are measured. Further
  /// requests are served normally and counted as `untracked`.
  var trackedRequests = 65_536
  /// Maximum number of backup attempts with views. See `BackupIO` for the behavior at the limit.
  package var backupAttempts = 4
  /// Maximum number of backup pages that are being read. Further reads get RESOURCE_EXHAUSTED.
  package var backupReads = 8
  /// The time after its last request at which a backup attempt's views are released.
  package var backupLease = TimeAmount.seconds(30)

  /// Maximum number of views saved for cuts. See `SavedViews` for the behavior at the limit.
  package var savedViews = StateLimits.savedViews
  /// Maximum time for which a read in a cut waits for a prepared part. It is then refused because
  /// of the lock, before a client's attempt times out.
  static var partWait: TimeAmount { .milliseconds(500) }

  /// Maximum number of leader jobs in the background. See `JobThreads`.
  package var jobThreads = 4

  package init() {}

  package func share(for workers: WorkerLayout) -> DriverLimits {
    var share = self
    share.turnReplyBytes = workers.share(of: turnReplyBytes)
    share.recordReads = workers.share(of: recordReads)
    // With only one, a user's long read would block all others.
    share.pageReads = max(workers.share(of: pageReads), min(pageReads, 2))
    share.apReadBytes = workers.share(of: apReadBytes)
    share.savedViews = workers.share(of: savedViews)
    share.jobThreads = max(2, workers.share(of: jobThreads))
    // A group's lookup needs a part for each read thread.
    let oneGroup = StateLimits.readThreads * ApplyLookups.partBytes
    share.lookupBytes = max(workers.share(of: lookupBytes), min(lookupBytes, oneGroup))
    return share
  }
}
