internal import KVBase
internal import KVFiles
internal import KVLog
internal import KVLoop
internal import KVNodeCore

/// The thread that writes the log. Everything that turns of the loop asked for while it was in a
/// sync becomes the next write, with one sync.
final class LogThread: Sendable {
  enum Work: Sendable {
    case persist(NodeOutputs.Persist)
    case compact(GroupID, through: LogIndex)
    case rewrite(GroupID)
    case cover
  }

  private let queue = BlockingQueue<Work>()
  private let thread: NamedThread

  /// The last persist that is durable, and where the log ends with it.
  struct Durable: Sendable {
    var number: UInt64
    var end: LogPosition
  }

  /// `done` is called on the log thread with what is durable, or with the error that ends the node.
  init(log: SegmentedLog, done: @escaping @Sendable (Result<Durable, StorageError>) -> Void) {
    let queue = queue
    // The log's contract: append, sync and compact come from one thread, which is this one.
    let log = Unchecked(log)
    thread = NamedThread(name: "kv-log") { Self.run(queue, log.value, done) }
  }

  func append(_ work: Work) { queue.append(work) }

  /// Finishes what was asked for, closes the log with a cover, and ends the thread.
  func stop() {
    queue.close()
    thread.join()
  }

  private static func run(
    _ queue: BlockingQueue<Work>, _ log: SegmentedLog,
    _ done: @Sendable (Result<Durable, StorageError>) -> Void
  ) {
    while let work = queue.takeAll() {
      #if PlantedFaults
        if log.plantedFault == .persistedBeforeSync, let last = lastPersist(of: work) {
          done(.success(Durable(number: last, end: log.end)))
        }
      #endif
      do throws(StorageError) {
        try carryOut(work, log) { done(.success($0)) }
      } catch {
        return done(.failure(error))
      }
    }
    // Nothing is lost without it: only damage of the last batch would go unnoticed.
    _ = try? log.cover()
  }

  #if PlantedFaults
    private static func lastPersist(of work: [Work]) -> UInt64? {
      work.reduce(nil) { last, item in
        if case .persist(let persist) = item { persist.number } else { last }
      }
    }
  #endif

  /// Writes all of `work`. What has gathered during a sync may be more than one batch should be:
  /// then it is several, and much of it is synced in steps, so that the node hears of progress.
  static func carryOut(
    _ work: [Work], _ log: SegmentedLog, durable: (Durable) -> Void
  ) throws(StorageError) {
    // Before what is written: a compaction is of entries that were durable when it was asked for,
    // and the group may be made anew by a later record.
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
    // Where more is written after it, that is what tells.
    let writes = work.last { item in
      switch item {
      case .persist, .cover: true
      case .compact, .rewrite: false
      }
    }
    if case .cover? = writes { try log.cover() }
  }
}
