package import KVBase
package import KVLog
package import KVNodeContract
package import KVState
package import KVWire

/// The I/O that every worker needs besides its stores. The server implements it with threads, the
/// simulator with scheduled events, and tests with arrays. An implementation makes no decisions
/// about the order or the admission of work.
package protocol WorkerIO: BackgroundExecutor, DriverObserver {
  associatedtype Store: StateStore
  associatedtype Log: LogStore

  var now: Now { get }
  /// Queues work for the log thread, which executes it with a `LogWriter`. After each sync, the
  /// host's event loop must pass `NodeInput.persisted` to its driver.
  func enqueue(_ work: LogWriter.Work)
  /// Ends the process. The driver calls this at most once and does no further work.
  func stop(_ reason: StopReason)
}

/// The I/O of the host's event loop.
package protocol NodeIO: WorkerIO, NodeTransport {
  associatedtype Files: DirectoryFiles

  func log(_ event: NodeEvent, at now: Now)
  /// Appends a record to the audit log.
  func audit(_ record: AuditRecord, at now: Now)
}

package enum StopReason: Sendable {
  /// The core requested the stop; see `NodeOutputs.fatal`.
  case requestedByCore(String)
  case storage(StorageError)
}

/// The node's connections and its datagram socket. Frames for an unknown connection are dropped.
package protocol NodeTransport: AnyObject {
  func send(_ frame: NodeOutputs.LinkFrame)
  /// Sends `writer.bytes[range]` as one PEER frame. Returns whether the connection is congested. If
  /// it is, the event loop must call `NodeDriver.drained` when the congestion ends.
  func send(_ writer: ByteWriter, _ range: Range<Int>, on connection: ConnectionID) -> Bool
  /// Encodes a reply in the caller's protocol and sends it. Returns whether the connection is
  /// congested.
  func send(_ reply: Reply, to caller: Caller) -> Bool
  /// Sends the same refusal on several streams, and returns whether the connection is congested.
  func send(_ reply: Reply, to streams: [UInt32], on connection: ConnectionID) -> Bool
  func send(_ datagram: NodeOutputs.Datagram)
  /// Returns false if the address of a connection to open is invalid.
  func execute(_ action: NodeOutputs.ConnectionAction) -> Bool
  /// Whether the other side has consumed part of a large backlog since the previous call.
  func hasProgressed(_ connection: ConnectionID) -> Bool
}

extension NodeTransport {
  package func send(_ reply: Reply, to streams: [UInt32], on connection: ConnectionID) -> Bool {
    streams.map { send(reply, to: Caller(connection: connection, stream: $0)) }.contains(true)
  }
}

package protocol BackgroundExecutor: AnyObject {
  /// Calls `job.run()` outside the event loop, and then `NodeDriver.complete(job)` on it.
  func submit(_ job: BackgroundJob)
}

/// Work that may wait for a file. A subclass holds the work and its result.
package class BackgroundJob {
  package let kind: JobKind

  init(kind: JobKind) { self.kind = kind }

  /// Does the blocking part. May be called on any thread, but only once.
  package func run() {}
  /// Passes the result on.
  func finish() throws(StorageError) {}
}

/// Tells the executor which threads should run a job. Jobs of the kinds `flush`, `file` and
/// `snapshot` must run in the order in which they were submitted, relative to their own kind.
package enum JobKind: Sendable, CaseIterable {
  /// A flush of the state store, and a write of one of the data directory's small files.
  case flush, file
  /// A write of the commit marks, which must not wait for a flush.
  case commitMarks
  /// A step of reading or installing a snapshot, of a state digest or of a backup. The bulk loader
  /// relies on the order of these.
  case snapshot
  /// Data that a replica is blocked on: records that cp or ap entries need before they can be
  /// applied, and log entries that are no longer in memory.
  case applyLookup, apLookup, logRead
  /// A read of one record, for a client and for another ap replica.
  case recordRead, replicaRecordRead
  /// Slow work: a client's scan or multi-get, and the other queries and the maintenance steps of ap
  /// replicas.
  case pageRead, apScan
  /// A `LeaderJob`, which may wait for a script.
  case leaderJob
}

/// Lets simulations and tests watch a driver. By default, these methods do nothing.
package protocol DriverObserver: AnyObject {
  /// Called before the driver executes `outputs`, which the observer may change to inject a fault.
  func willExecute(_ outputs: inout NodeOutputs, now: Now) throws(StorageError)
  /// Called after entries have been applied and before the core learns the results.
  func didApply(_ requests: [ApplyRequest], _ reports: [ApplyReport]) throws(StorageError)
  func didApply(_ requests: [APApplyRequest], _ results: [APStatus]) throws(StorageError)
  /// Called after the driver has started or completed a snapshot operation.
  func didExecute(_ operation: NodeOutputs.Snapshot) throws(StorageError)
  /// Called when a received snapshot turns out to be damaged.
  func didRejectSnapshot(of group: GroupID, _ problem: String)
}

extension DriverObserver {
  package func willExecute(_: inout NodeOutputs, now _: Now) {}
  package func didApply(_: [ApplyRequest], _: [ApplyReport]) {}
  package func didApply(_: [APApplyRequest], _: [APStatus]) {}
  package func didExecute(_: NodeOutputs.Snapshot) {}
  package func didRejectSnapshot(of _: GroupID, _: String) {}
}
