internal import KVBase

/// Owns all links, listeners and connections of the proxies. All access happens under one lock. The
/// proxy thread holds the lock for one event loop iteration. Other threads take it between
/// iterations, for example to change a link's rule.
final class Switchboard {
  let poller: Poller
  let isFramed: Bool
  var random: SeededRandom
  private(set) var isClosed = false
  private var links: [LinkName: Link] = [:]
  var listeners: [Listener] = []
  var connections: [ProxyConnection?] = []
  var freeSlots: [Int] = []
  var uses: [UInt32] = []
  var openConnections = 0
  /// Connections for which the proxy still has to find out which endpoint opened them.
  var unidentified: [UnidentifiedConnection] = []
  /// A reserved file descriptor, released when descriptors run out so that a connection can still
  /// be accepted and refused.
  var spare: Int32
  var alarms = AlarmQueue()
  var scratch: [UInt8]
  private var relay: DatagramRelay

  init(poller: Poller, isFramed: Bool, seed: UInt64) {
    self.poller = poller
    self.isFramed = isFramed
    random = SeededRandom(seed: seed)
    scratch = [UInt8](repeating: 0, count: NetworkLimits.readBytes)
    spare = Descriptor.spare()
    relay = DatagramRelay(seed: seed)
  }

  func link(_ name: LinkName) -> Link {
    if let known = links[name] { return known }
    let made = Link(name: name)
    links[name] = made
    return made
  }

  // MARK: Called from other threads

  func listen(_ listener: Listener) throws(NetworkError) {
    guard !isClosed else {
      Descriptor.close(listener.descriptor)
      throw NetworkError("can't open a link: the network is closed")
    }
    let id = ConnectionID(slot: listeners.count, use: 0)
    guard poller.add(listener.descriptor, id.token(of: .listener), Readiness.readable) else {
      Descriptor.close(listener.descriptor)
      throw NetworkError("can't register a listener with epoll")
    }
    listeners.append(listener)
  }

  /// Registers a TCP listener and a UDP socket. Takes ownership of both sockets, even if it throws.
  func listen(_ listener: Listener, datagrams: Int32, from: Endpoint) throws(NetworkError) {
    do {
      try listen(listener)
    } catch {
      Descriptor.close(datagrams)
      throw error
    }
    let link = link(LinkName(from: from, to: listener.to))
    let id = ConnectionID(slot: relay.add(datagrams, link, target: listener.target), use: 0)
    guard poller.add(datagrams, id.token(of: .datagrams), Readiness.readable) else {
      throw NetworkError("can't register a UDP socket with epoll")
    }
  }

  func set(_ rule: LinkRule, for name: LinkName, now: UInt64) {
    guard !isClosed else { return }
    let link = link(name)
    link.set(rule, now: now)
    for case let connection? in connections {
      for pipe in [connection.forward, connection.backward] {
        if let pipe, pipe.link === link { pipe.ruleChanged(&random) }
      }
      if connection.forward?.link === link || connection.backward?.link === link {
        ruleChanged(connection, now: now)
      }
    }
    rearm()
  }

  func close() {
    isClosed = true
    for case let connection? in connections { drop(connection, resets: true) }
    for listener in listeners { Descriptor.close(listener.descriptor) }
    listeners = []
    relay.close()
    unidentified = []
    if spare >= 0 { Descriptor.close(spare) }
    spare = -1
  }

  // MARK: Called from the proxy thread

  /// Runs one event loop iteration: serves the ready sockets, then the alarms that are due.
  func handleEvents(_ ready: [Readiness], now: UInt64) {
    for readiness in ready where !isClosed {
      let id = ConnectionID(token: readiness.token)
      switch ConnectionID.End(rawValue: readiness.token & 3) {
      case .listener: acceptAll(id.slot, now: now)
      case .opener: serve(id, readiness.events, now: now) { $0.opener }
      case .upstream: serve(id, readiness.events, now: now) { $0.upstream }
      case .datagrams: relay.receive(at: id.slot, now: now, &alarms)
      case nil: break
      }
    }
    while let alarm = alarms.popFirst(dueAt: now) { fire(alarm, now: now) }
    rearm()
  }

  private func serve(
    _ id: ConnectionID, _ events: UInt32, now: UInt64, _ end: (ProxyConnection) -> Socket
  ) {
    guard let connection = connection(id) else { return }
    serve(connection, end(connection), events, now: now)
  }

  func connection(_ id: ConnectionID) -> ProxyConnection? {
    guard connections.indices.contains(id.slot), let connection = connections[id.slot],
      connection.id == id
    else { return nil }
    return connection
  }

  private func fire(_ alarm: Alarm, now: UInt64) {
    guard let id = alarm.connection else { return relay.forwardDue(now: now) }
    guard let connection = connection(id),
      let pipe = alarm.isForward ? connection.forward : connection.backward,
      pipe.alarm == alarm.time
    else { return }
    pipe.alarm = .max
    pump(connection, pipe, now: now)
  }

  /// Sets an alarm to service `pipe` at `time`, unless an earlier alarm is already set.
  func schedule(_ connection: ProxyConnection, _ pipe: Pipe, at time: UInt64) {
    guard time < pipe.alarm else { return }
    pipe.alarm = time
    alarms.insert(
      Alarm(time: time, connection: connection.id, isForward: pipe === connection.forward))
  }

  private func rearm() {
    if let time = alarms.newFirst() { poller.wakeUp(at: time) }
  }
}
