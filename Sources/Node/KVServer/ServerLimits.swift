internal import KVBase

/// The limits of the server's connections, threads and output.
enum ServerLimits {
  /// Maximum bytes of a frame on an inbound connection before HELLO. A larger frame closes it.
  static var helloFrameBytes: Int { 4096 }
  /// Connections reserved for other nodes. A client is sent GOAWAY if only these are left.
  static var connectionsForNodes: Int { 64 }
  /// Maximum bytes queued for another node. Above this, the connection is closed and reopened.
  static var peerOutputBytes: Int { 64 << 20 }
  /// Maximum time a thread waits for room in a full event loop queue. The post then fails.
  static var postTimeout: TimeAmount { .seconds(5) }
  /// Maximum time a scrape waits for the event loop or RocksDB. It then omits their metrics.
  static var metricsTimeout: TimeAmount { .seconds(2) }
  /// Time without progress of the event loop or the log after which the node is not ready.
  static var stallUntilNotReady: TimeAmount { .seconds(3) }
  /// Time for which a ready node may have lagging replicas. It outlasts elections and bursts of
  /// writes, so that these do not affect readiness.
  static var lagUntilNotReady: TimeAmount { .seconds(10) }
  /// Time without such progress after which the node is not live.
  static var stallUntilNotLive: TimeAmount { .seconds(20) }
  /// Number of threads for the background reads of ap replicas. Further jobs are queued.
  static var apScanThreads: Int { 2 }
  /// Maximum number of events queued for the `--events` file. Further events are dropped.
  static var waitingEvents: Int { 65_536 }
  /// Maximum number of lines queued for standard error. Further lines are dropped.
  static var waitingReports: Int { 1024 }
  /// Maximum number of audit records queued. Further records are dropped. Denials may use only half
  /// of the queue, so that a flood of them leaves room for administrative actions.
  static var waitingAudits: Int { 8192 }
  /// Maximum bytes of each text in an audit record. The rest is cut off.
  static var auditTextBytes: Int { 512 }
  /// Longest time before the expiry of a certificate at which the node raises an alarm.
  static var expiryWarning: TimeAmount { .seconds(30 * 86_400) }
  /// The log's next segment file is created ahead of time only if the disk has room for this many
  /// segments. Otherwise it is created when it is needed.
  static var freeSegmentsForSpare: Int { 8 }
  /// The requests and bytes that one event loop iteration reads from clients. After
  /// that, it reads each connection only once.
  static var turnReadRequests: Int { 8192 }
  static var turnReadBytes: Int { 8 << 20 }
  /// The connections then divide `backlogReadBytes` into reads within this range.
  static var clientReadBytes: ClosedRange<Int> { (4 << 10)...(64 << 10) }
  static var backlogReadBytes: Int { 1 << 20 }
  /// After this time without a poll, the node asks the kernel how long requests have waited.
  static var latePoll: TimeAmount { .milliseconds(50) }
  /// Maximum bytes of output buffer that a connection to another node keeps.
  static var idlePeerOutputBytes: Int { 2 << 20 }
}
