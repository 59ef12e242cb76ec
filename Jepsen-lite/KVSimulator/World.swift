import KVBase
internal import KVNodeContract
import KVNodeCore

/// The state shared by all components of a run: time, the network and the observer.
///
/// Nodes, clients and faults act on the world. The world never calls them.
final class World {
  let options: SimulationOptions
  let limits: RunLimits
  private var scheduler = Scheduler()
  var observer: Observer
  private var datagrams = SimulatedDatagrams()
  var transports: Transports
  var muting: LeaderMuting
  var networkChecks: NetworkChecks = NetworkChecks()
  var stepCrashes = StepCrashes()
  var repeatedRuns = RepeatedRuns()
  var lateRecords: LateRecords = LateRecords()

  init(_ options: SimulationOptions, transports: Transports, muting: LeaderMuting) {
    self.options = options
    self.transports = transports
    self.muting = muting
    limits = RunLimits(options)
    observer = Observer(options)
    observer.raft.backlogBytes = limits.backlogBytes
  }

  // MARK: Time

  var time: UInt64 { scheduler.time }
  /// The time at which the client load and the faults end, in nanoseconds.
  var loadEnds: UInt64 { options.seconds * 1_000_000_000 }
  /// Whether a violation has ended the run. Always false unless `stopsAtViolation` is set.
  var isOver: Bool { options.stopsAtViolation && !observer.violations.isEmpty }

  func schedule(_ event: SimulationEvent, at time: UInt64) {
    scheduler.schedule(event, at: time)
  }

  func nextEvent(until end: UInt64) -> SimulationEvent? {
    guard let event = scheduler.next(until: end) else { return nil }
    observer.counts.events += 1
    return event
  }

  func advance(to end: UInt64) { scheduler.advance(to: end) }

  // MARK: Tracing and violations

  func record(
    _ a: UInt64, _ b: UInt64, _ c: UInt64, _ text: @autoclosure () -> String
  ) {
    observer.record(scheduler.time, a, b, c, text())
  }

  func violate(_ check: Check, _ what: String) {
    observer.violate(check, what, at: scheduler.time)
  }

  func collectFindings() { observer.collectFindings(at: scheduler.time) }

  /// Returns the running leader of `group` and its term. If several nodes claim to lead, returns
  /// the one with the highest term.
  func leader(of group: Int) -> (node: Int, term: UInt64)? {
    let replicas = observer.raft.groups[group].replicas
    var best: Int?
    for node in replicas.indices where replicas[node].isLeader && transports.isRunning(node) {
      if best.map({ replicas[node].term > replicas[$0].term }) ?? true { best = node }
    }
    return best.map { ($0, replicas[$0].term) }
  }

  // MARK: Network

  /// Moves the network's pending events into the scheduler.
  func drainNetwork() {
    for (due, event) in transports.network.scheduled {
      scheduler.schedule(.network(event), at: due)
    }
    transports.network.scheduled.removeAll(keepingCapacity: true)
  }

  /// Starts opening a connection. Reports a violation if `opener` dials too often, because a
  /// failing link must back off.
  func dial(from opener: Int, to acceptor: Int) -> Int {
    // A client uses a new connection for each request to a node that has no cluster yet.
    let isExempt = options.profile.restoresBackups && opener >= options.profile.nodes
    if !isExempt, let what = transports.countDial(from: opener, to: acceptor, time: time) {
      violate(.backoff, what)
    }
    return transports.network.open(from: opener, to: acceptor, time: time)
  }

  /// Executes a connection command from a node's core.
  func execute(_ order: NodeOutputs.ConnectionAction, of node: Int) {
    switch order {
    case .open(let connection, let address):
      guard let peer = transports.node(at: address) else {
        return violate(.peerProtocol, "n\(node + 1) dialed unknown address \(address)")
      }
      guard transports.listens(peer, at: address) else { return }
      let id = dial(from: node, to: peer)
      transports.dialed(connection, as: id, by: node)
    case .close(let connection): transports.close(connection, of: node, time: time)
    case .closeWhenSent(let connection):
      transports.closeWhenSent(connection, of: node, time: time)
    }
  }

  func send(_ datagram: NodeOutputs.Datagram, of node: Int) {
    if options.profile.controlsAccess {
      return violate(.access, "n\(node + 1) sent a datagram although it requires TLS")
    }
    guard let peer = transports.node(at: datagram.address) else {
      return violate(.peerProtocol, "n\(node + 1) sent to unknown address \(datagram.address)")
    }
    if datagram.payload.count > Limits.datagramBytes {
      violate(
        .peerProtocol, "n\(node + 1) sent an oversized datagram: \(datagram.payload.count) bytes")
    }
    guard transports.listens(peer, at: datagram.address) else { return }
    let link = transports.network.link(from: node, to: peer)
    if let at = datagrams.arrival(over: link, time: time) {
      schedule(.datagram(to: peer, datagram.payload), at: at)
    }
  }

  /// Converts a network event into an input for a node or client. Returns `nil` if the event is not
  /// visible to any node or client.
  func arrival(of event: SimulatedNetwork.Event) -> Arrival? {
    let arrival = transports.arrival(of: event, time: scheduler.time, &observer)
    drainNetwork()
    return arrival
  }
}
