internal import KVBase
internal import KVDriver
internal import KVFiles
internal import KVLog
internal import KVLoop
internal import KVNodeContract
internal import KVRocks
internal import KVWire

/// The server's sockets, threads and clock, as the driver uses them. It is used only on the event
/// loop thread.
final class ServerIO: NodeIO {
  typealias Store = RocksStore
  typealias Log = FileLog
  typealias Files = DataDirectory

  /// The worker that owns this object. It is set before the node starts.
  weak var worker: Worker?
  var logger: NodeLogger
  var logThread: LogThread?
  let threads: FileThreads
  var transports: [ConnectionID: Transport] = [:]
  var datagrams: DatagramSocket?
  /// It calls no handler of a connection, so it needs no run-time checks.
  @safe @exclusivity(unchecked) var clientReads: ClientReads = ClientReads()
  @safe @exclusivity(unchecked) var floods: FloodControl = FloodControl()
  private(set) var eventCounts = EventCounts()
  private var reads = ReadBatcher()

  init(logger: NodeLogger, workers: WorkerLayout) {
    self.logger = logger
    threads = FileThreads(workers: workers)
  }

  var now: Now { SystemClock.now() }
  func enqueue(_ work: LogWriter.Work) { logThread?.append(work) }
  func log(_ event: NodeEvent, at now: Now) {
    eventCounts.count(event)
    logger.log(event, at: now)
  }
  func audit(_ record: AuditRecord, at now: Now) {
    logger.audits.append(record, wallMilliseconds: now.wallMilliseconds)
  }
  func stop(_ reason: StopReason) { worker?.assumeIsolated { $0.stop(for: reason) } }

  func submit(_ job: BackgroundJob) {
    let isFirst = reads.isEmpty
    if reads.add(job) {
      guard isFirst, let worker else { return }
      // A post on the loop's own thread cannot fail, and runs before the loop waits again.
      _ = worker.loop.post { worker.assumeIsolated { $0.io.startReads() } }
      return
    }
    // The job goes to the background thread and back, so only one thread uses it at a time.
    let handed = Unchecked(job)
    worker?.inBackground(threads.pool(for: job.kind)) {
      handed.value.run()
    } then: { worker, _ in
      worker.driver.complete(handed.value)
    }
  }

  private func startReads() {
    for batch in reads.takeBatches() {
      worker?.inBackground(threads.reads, batch) { worker, jobs in
        for job in jobs.value { worker.driver.complete(job) }
      }
    }
  }

  // MARK: Transport

  func send(_ frame: NodeOutputs.LinkFrame) { transports[frame.connection]?.send(frame) }

  func send(_ writer: ByteWriter, _ range: Range<Int>, on connection: ConnectionID) -> Bool {
    transports[connection]?.send(.peer, stream: 0) { $0.append(from: writer, range) } ?? false
  }

  func send(_ reply: Reply, to caller: Caller) -> Bool {
    transports[caller.connection]?.send(reply, stream: caller.stream) ?? false
  }

  func send(_ reply: Reply, to streams: [UInt32], on connection: ConnectionID) -> Bool {
    floods.count(refusals: streams.count, of: connection)
    return transports[connection]?.send(reply, streams: streams) ?? false
  }

  func controlFloods(hasBacklog: Bool, now: Instant) {
    let (paused, released) = floods.tick(hasBacklog: hasBacklog, now: now)
    for connection in paused { transports[connection]?.pause() }
    for connection in released { transports[connection]?.release() }
  }

  /// If the destination is a host name, uses the IP address that the TCP connection to the same
  /// destination resolved.
  func send(_ datagram: NodeOutputs.Datagram) {
    guard let address = HostPort(parsing: datagram.address), let datagrams,
      !datagrams.send(datagram.payload, to: address),
      let numeric = transports.values.first(where: { $0.dialed == address })?.remote
    else { return }
    _ = datagrams.send(datagram.payload, to: numeric)
  }

  func execute(_ action: NodeOutputs.ConnectionAction) -> Bool {
    switch action {
    case .open(let id, let address):
      guard let target = HostPort(parsing: address), let worker else {
        logger.lines.append("warning: invalid peer address '\(address)': expected host:port")
        return false
      }
      transports[id] = Transport(dialing: id, target, worker: worker)
    case .close(let id): transports.removeValue(forKey: id)?.close()
    case .closeWhenSent(let id): transports.removeValue(forKey: id)?.closeWhenSent()
    }
    return true
  }

  func hasProgressed(_ connection: ConnectionID) -> Bool {
    transports[connection]?.hasDrained ?? false
  }
}
