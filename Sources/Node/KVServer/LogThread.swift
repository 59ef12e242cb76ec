internal import KVBase
internal import KVFiles
internal import KVLog
internal import KVLoop
internal import KVNodeCore

/// The thread that writes the log. The work that the event loop queues during one sync is combined
/// into the next write and shares one sync (group commit). A very large amount is split (see
/// `execute`).
final class LogThread: Sendable {
  enum Work: Sendable {
    case persist(NodeOutputs.Persist)
    case compact(GroupID, through: LogIndex)
    case rewrite(GroupID)
    case seal
  }

  private let queue = BlockingQueue<Work>()
  private let thread: NamedThread

  /// The sequence number of the last durable log write, and the byte offset at which that write
  /// ends.
  struct Durable: Sendable {
    var number: UInt64
    var end: LogPosition
  }

  /// Starts the thread. `done` is called on the log thread each time that queued writes have become
  /// durable, or with an error that stops the node.
  init(log: FileLog, done: @escaping @Sendable (Result<Durable, StorageError>) -> Void) {
    let queue = queue
    // Passing the log to the new thread is safe. The log requires that append, sync and compact are
    // called from a single thread, and only the log thread calls them.
    let log = Unchecked(log)
    thread = NamedThread(name: "kv-log") { Self.run(queue, log.value, done) }
  }

  func append(_ work: Work) { queue.append(work) }

  /// Finishes the queued work, records the last write as durable (seals the log), and joins the
  /// thread. After a storage error, it only joins the thread.
  func stop() {
    queue.close()
    thread.join()
  }

  private static func run(
    _ queue: BlockingQueue<Work>, _ log: FileLog,
    _ done: @Sendable (Result<Durable, StorageError>) -> Void
  ) {
    while let work = queue.takeAll() {
      #if PlantedFaults
        if log.plantedFault == .persistedBeforeSync, let last = lastPersist(of: work) {
          done(.success(Durable(number: last, end: log.end)))
        }
      #endif
      do throws(StorageError) {
        try execute(work, log) { done(.success($0)) }
      } catch {
        return done(.failure(error))
      }
    }
    // The seal only records that the last batch is durable, so a failure here loses no data. Later
    // damage to that batch would merely go undetected.
    _ = try? log.seal()
  }

  #if PlantedFaults
    private static func lastPersist(of work: [Work]) -> UInt64? {
      work.reduce(nil) { last, item in
        if case .persist(let persist) = item { persist.number } else { last }
      }
    }
  #endif

  /// Executes all of `work`. If more has accumulated than fits in one batch, it is written as
  /// several batches. A large amount is also synced in steps, so that the node sees progress.
  static func execute(
    _ work: [Work], _ log: FileLog, durable: (Durable) -> Void
  ) throws(StorageError) {
    // Run compactions before writes. A compaction refers to entries that were already durable when
    // it was requested. A queued write may recreate the same group, whose new entries must not be
    // compacted.
    for item in work {
      guard case .compact(let group, let through) = item else { continue }
      try log.compact(group, through: through)
    }
    var gathered: [LogRecord] = []
    var bytes = 0
    var unsynced = 0
    var last: UInt64?
    var end = LogPosition(0)
    for item in work {
      guard case .persist(let persist) = item else { continue }
      if bytes > 0, bytes + persist.bytes > Limits.logWriteBytes {
        end = try log.append(gathered).end
        gathered.removeAll(keepingCapacity: true)
        unsynced += bytes
        bytes = 0
        if unsynced >= Limits.logSyncBytes, let last {
          try log.sync()
          durable(Durable(number: last, end: end))
          unsynced = 0
        }
      }
      if gathered.isEmpty { gathered = persist.records } else { gathered += persist.records }
      bytes += persist.bytes
      last = persist.number
    }
    if let last {
      end = try log.append(gathered).end
      try log.sync()
      durable(Durable(number: last, end: end))
    }
    for case .rewrite(let group) in work { try log.rewrite(group) }
    // Seal the log only if no write was queued after the seal request. The purpose of a seal is to
    // record on disk that the earlier batches are durable. The batch of a later write already
    // records that in its header.
    let lastWriteOrSeal = work.last { item in
      switch item {
      case .persist, .seal: true
      case .compact, .rewrite: false
      }
    }
    if case .seal? = lastWriteOrSeal { try log.seal() }
  }
}
