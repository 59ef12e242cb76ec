import KVBase
import KVWire

/// An item sent over a connection. Items are delivered in order unless the link is unreliable.
enum SimulatedItem: Sendable {
  /// A request to open the connection.
  case dial
  /// The acceptor's reply to `dial`.
  case accepted
  case frame(Frame)
  /// The sender closed the connection after all items before this one.
  case end

  var payload: Bytes {
    if case .frame(let frame) = self { frame.payload } else { Bytes() }
  }
}

/// Network activity counters, which show whether the injected faults took effect.
package struct NetworkCounts: Sendable, Hashable {
  package var sent: UInt64 = 0
  package var delivered: UInt64 = 0
  package var lost: UInt64 = 0
  package var duplicated: UInt64 = 0
  package var reordered: UInt64 = 0
  package var held: UInt64 = 0
  package var lostWithConnection: UInt64 = 0
  package var delayed: UInt64 = 0
  package var connectionsBroken: UInt64 = 0
  /// Connections that became half-open. `lostHalfOpen` counts the items sent on them afterwards.
  package var halfOpened: UInt64 = 0
  package var lostHalfOpen: UInt64 = 0
}

/// Simulates connections between endpoints (nodes first, then clients) over directed links. A link
/// can be blocked, slow or unreliable, and has a `SimulatedPath`.
///
/// A connection is like TCP: it delivers everything in order until it breaks. A blocked link
/// buffers items and delivers them in a burst when it is unblocked, unless the connection broke
/// first. An unreliable link loses, duplicates and reorders individual frames between nodes. TCP
/// never does that, but the cores must tolerate it.
///
/// A connection is *half-open* if it has ended and one side does not know. Data from that side is
/// lost, and no close ever arrives. This models a middlebox that dropped the connection or a peer
/// that lost power. Once such a peer is back, it replies to the next frame with a reset.
struct SimulatedNetwork {
  struct Link {
    var blocks = 0
    var slowness = 0
    var path: SimulatedPath = SimulatedPath()
    /// Number of items that were buffered because the link was blocked.
    var held: UInt64 = 0
    /// Number of items that were sent while the link was slow.
    var delayed: UInt64 = 0
    /// Probabilities per `.peer` frame, in thousandths.
    var lossPerMille: UInt64 = 0
    var duplicatePerMille: UInt64 = 0
    var reorderPerMille: UInt64 = 0
    var isUnreliable: Bool { lossPerMille + duplicatePerMille + reorderPerMille > 0 }
  }

  enum Event: Sendable {
    case arrive(connection: Int, toOpener: Bool, SimulatedItem)
    /// Notifies one side that the connection has ended.
    case gone(connection: Int, toOpener: Bool, refused: Bool)
    /// Items buffered on a blocked link have timed out.
    case stalled(connection: Int)
  }

  struct Connection {
    var opener: Int
    var acceptor: Int
    var isOpen = true
    /// Whether the acceptor has accepted the connection.
    var isAccepted = false
    var isStallScheduled = false
    /// Whether items of this connection are buffered on a blocked link.
    var hasHeldItems = false
    /// Whether the opener (or the acceptor) has closed its side and its last items are in flight.
    var hasOpenerLeft = false
    var hasAcceptorLeft = false
    /// Whether the connection has ended without one side knowing.
    var isHalfOpen = false
    /// Set once a peer that lost power is back. That peer answers the next frame with a TCP reset.
    var resetsOnNextFrame = false
  }

  let endpoints: Int
  private let latenessNanoseconds: UInt64
  private(set) var links: [Link]
  private(set) var connections: [Connection] = []
  /// Arrival time of the last item sent in order, for each connection and direction. The index is 2
  /// × the connection ID, plus 1 for the direction toward the opener.
  private var lastArrival: [UInt64] = []
  /// Items buffered on a blocked link, indexed like `lastArrival`.
  private var held: [[SimulatedItem]] = []
  /// IDs of the open connections, in the order of opening. Faults iterate over this list.
  private var open: [Int] = []
  /// For each endpoint, the connections that became half-open when it lost power.
  private var forgotten: [[Int]]
  var random: SeededRandom
  /// New events, which the caller must move into the scheduler.
  var scheduled: [(time: UInt64, event: Event)] = []
  private(set) var counts = NetworkCounts()

  /// `latenessNanoseconds` is the maximum extra delay of a reordered or duplicated frame.
  init(endpoints: Int, latenessNanoseconds: UInt64 = 50_000_000, random: SeededRandom) {
    self.endpoints = endpoints
    self.latenessNanoseconds = latenessNanoseconds
    self.random = random
    links = Array(repeating: Link(), count: endpoints * endpoints)
    forgotten = Array(repeating: [], count: endpoints)
  }

  // MARK: Links

  private func at(_ from: Int, _ to: Int) -> Int { from * endpoints + to }

  /// Returns the number of items that the link has buffered while blocked or carried while slow.
  func effects(from: Int, to: Int) -> (held: UInt64, delayed: UInt64) {
    (links[at(from, to)].held, links[at(from, to)].delayed)
  }

  func link(from: Int, to: Int) -> Link { links[at(from, to)] }

  func isBlocked(from: Int, to: Int) -> Bool { links[at(from, to)].blocks > 0 }

  mutating func block(from: Int, to: Int) { links[at(from, to)].blocks += 1 }

  mutating func unblock(from: Int, to: Int, time: UInt64) {
    links[at(from, to)].blocks -= 1
    precondition(
      links[at(from, to)].blocks >= 0,
      "cannot unblock the link from endpoint \(from) to endpoint \(to): it is not blocked")
    guard !isBlocked(from: from, to: to) else { return }
    for id in open {
      let connection = connections[id]
      guard connection.hasHeldItems else { continue }
      for toOpener in [false, true] {
        let direction = 2 * id + (toOpener ? 1 : 0)
        guard Self.ends(connection, toOpener: toOpener) == (from, to), !held[direction].isEmpty
        else { continue }
        let frames = held[direction]
        held[direction] = []
        connections[id].hasHeldItems = !held[direction ^ 1].isEmpty
        for frame in frames { transmit(id, toOpener: toOpener, frame, time: time) }
      }
    }
  }

  /// Gives each pair of nodes a path. Each client among the first `endpoints` is in the zone of one
  /// node, and any other client is near all of them.
  mutating func drawPaths(_ range: SimulatedPath.Range, nodes: Int, endpoints: Int) {
    for a in 0..<nodes {
      for b in 0..<a {
        let path: SimulatedPath = range.draw(&random)
        for x in stride(from: a, to: endpoints, by: nodes) {
          for y in stride(from: b, to: endpoints, by: nodes) {
            links[at(x, y)].path = path
            links[at(y, x)].path = path
          }
        }
      }
    }
  }

  mutating func slow(from: Int, to: Int, by milliseconds: Int) {
    links[at(from, to)].slowness += milliseconds
  }

  mutating func makeUnreliable(
    from: Int, to: Int, lossPerMille: UInt64, duplicatePerMille: UInt64, reorderPerMille: UInt64
  ) {
    links[at(from, to)].lossPerMille = lossPerMille
    links[at(from, to)].duplicatePerMille = duplicatePerMille
    links[at(from, to)].reorderPerMille = reorderPerMille
  }

  private static func ends(_ connection: Connection, toOpener: Bool) -> (Int, Int) {
    toOpener
      ? (connection.acceptor, connection.opener) : (connection.opener, connection.acceptor)
  }

  // MARK: Connections

  /// Starts opening a connection and returns its ID.
  mutating func open(from opener: Int, to acceptor: Int, time: UInt64) -> Int {
    let id = connections.count
    connections.append(Connection(opener: opener, acceptor: acceptor))
    lastArrival += [0, 0]
    held += [[], []]
    open.append(id)
    send(id, toOpener: false, .dial, time: time)
    return id
  }

  /// Closes one side gracefully. The other side is notified after it has received all earlier
  /// items.
  mutating func closeWhenSent(_ id: Int, byOpener: Bool, time: UInt64) {
    guard connections[id].isOpen else { return }
    send(id, toOpener: !byOpener, .end, time: time)
    if byOpener {
      connections[id].hasOpenerLeft = true
    } else {
      connections[id].hasAcceptorLeft = true
    }
  }

  mutating func send(_ id: Int, toOpener: Bool, _ item: SimulatedItem, time: UInt64) {
    counts.sent += 1
    guard connections[id].isOpen else {
      sendAfterEnd(id, toOpener: toOpener, time: time)
      return
    }
    if case .accepted = item { connections[id].isAccepted = true }
    let (from, to) = Self.ends(connections[id], toOpener: toOpener)
    let link = links[at(from, to)]
    if link.slowness > 0 { links[at(from, to)].delayed += 1 }
    guard link.blocks == 0 else {
      hold(id, toOpener: toOpener, item, time: time)
      return
    }
    if link.isUnreliable, case .frame(let frame) = item, frame.type == .peer {
      transmitUnreliably(id, link, toOpener: toOpener, item, time: time)
    } else {
      transmit(id, toOpener: toOpener, item, time: time)
    }
  }

  private mutating func sendAfterEnd(_ id: Int, toOpener: Bool, time: UInt64) {
    counts.lostWithConnection += 1
    guard connections[id].isHalfOpen else { return }
    counts.lostHalfOpen += 1
    let (from, to) = Self.ends(connections[id], toOpener: toOpener)
    guard connections[id].resetsOnNextFrame, !isBlocked(from: from, to: to),
      !isBlocked(from: to, to: from)
    else { return }
    connections[id].resetsOnNextFrame = false
    let delay = delay(links[at(from, to)]) + delay(links[at(to, from)])
    scheduled.append(
      (time + delay, .gone(connection: id, toOpener: !toOpener, refused: false)))
  }

  private mutating func hold(
    _ id: Int, toOpener: Bool, _ item: SimulatedItem, time: UInt64
  ) {
    counts.held += 1
    let (from, to) = Self.ends(connections[id], toOpener: toOpener)
    links[at(from, to)].held += 1
    held[2 * id + (toOpener ? 1 : 0)].append(item)
    connections[id].hasHeldItems = true
    guard !connections[id].isStallScheduled else { return }
    connections[id].isStallScheduled = true
    let stallsAfter = 400_000_000 + random.below(2_000_000_000)
    scheduled.append((time + stallsAfter, .stalled(connection: id)))
  }

  private mutating func delay(_ link: Link) -> UInt64 {
    let draw = random.next()
    var delay = 40_000 + draw & 0x3_FFFF
    // One frame in 256 gets an extra delay.
    if (draw >> 32) & 0xFF == 0 { delay += 1_000_000 + (draw >> 40) & 0x7F_FFFF }
    if link.slowness > 0 {
      counts.delayed += 1
      delay += UInt64(link.slowness) * (500_000 + (draw >> 20) & 0x7_FFFF)
    }
    return delay
  }

  private mutating func transmit(
    _ id: Int, toOpener: Bool, _ item: SimulatedItem, time: UInt64
  ) {
    let (from, to) = Self.ends(connections[id], toOpener: toOpener)
    let direction = 2 * id + (toOpener ? 1 : 0)
    let carried: UInt64 = links[at(from, to)].path.carry(item.payload.count, at: time)
    let arrival = max(carried + delay(links[at(from, to)]), lastArrival[direction] + 1)
    lastArrival[direction] = arrival
    scheduled.append((arrival, .arrive(connection: id, toOpener: toOpener, item)))
  }

  private mutating func transmitUnreliably(
    _ id: Int, _ link: Link, toOpener: Bool, _ item: SimulatedItem, time: UInt64
  ) {
    if random.chance(link.lossPerMille, in: 1000) {
      counts.lost += 1
      return
    }
    let earliest: UInt64 = time + link.path.latency(at: time)
    if random.chance(link.duplicatePerMille, in: 1000) {
      counts.duplicated += 1
      let again = earliest + delay(link) + random.below(latenessNanoseconds)
      scheduled.append((again, .arrive(connection: id, toOpener: toOpener, item)))
    }
    if random.chance(link.reorderPerMille, in: 1000) {
      counts.reordered += 1
      let late = earliest + delay(link) + random.below(latenessNanoseconds)
      scheduled.append((late, .arrive(connection: id, toOpener: toOpener, item)))
      return
    }
    transmit(id, toOpener: toOpener, item, time: time)
  }

  /// Returns whether an arriving item is delivered, and updates the counters. The item is lost if
  /// the connection has ended or the receiver has closed its side.
  mutating func delivers(_ id: Int, toOpener: Bool) -> Bool {
    guard connections[id].isOpen, !hasLeft(id, opener: toOpener) else {
      counts.lostWithConnection += 1
      return false
    }
    counts.delivered += 1
    return true
  }

  func hasLeft(_ id: Int, opener: Bool) -> Bool {
    opener ? connections[id].hasOpenerLeft : connections[id].hasAcceptorLeft
  }

  /// Ends a connection at once. `notifyOpener` and `notifyAcceptor` select the sides that must be
  /// notified. A notification over a blocked link arrives late, as if by a timeout.
  mutating func close(
    _ id: Int, notifyOpener: Bool, notifyAcceptor: Bool, refused: Bool = false, time: UInt64
  ) {
    guard connections[id].isOpen else { return }
    connections[id].isOpen = false
    if connections[id].hasHeldItems {
      counts.lostWithConnection += UInt64(held[2 * id].count + held[2 * id + 1].count)
      held[2 * id] = []
      held[2 * id + 1] = []
      connections[id].hasHeldItems = false
    }
    if let at = open.firstIndex(of: id) { open.remove(at: at) }
    for toOpener in [true, false] where toOpener ? notifyOpener : notifyAcceptor {
      guard !hasLeft(id, opener: toOpener) else { continue }
      let (from, to) = Self.ends(connections[id], toOpener: toOpener)
      var delay = delay(links[at(from, to)]) + links[at(from, to)].path.latency(at: time)
      // A close cannot cross a blocked link, so the other side only notices through keep-alive.
      if isBlocked(from: from, to: to) { delay += 500_000_000 + random.below(1_000_000_000) }
      scheduled.append(
        (time + delay, .gone(connection: id, toOpener: toOpener, refused: refused)))
    }
  }

  /// Breaks a connection whose buffered items have timed out, unless the link was unblocked
  /// meanwhile.
  mutating func stalled(_ id: Int, time: UInt64) {
    connections[id].isStallScheduled = false
    guard connections[id].hasHeldItems else { return }
    counts.connectionsBroken += 1
    close(id, notifyOpener: true, notifyAcceptor: true, time: time)
  }

  /// Breaks the connections selected by `isChosen` and notifies both sides. Returns their number.
  mutating func breakConnections(
    time: UInt64, where isChosen: (_ opener: Int, _ acceptor: Int) -> Bool
  ) -> Int {
    let chosen = open.filter { isChosen(connections[$0].opener, connections[$0].acceptor) }
    for id in chosen {
      counts.connectionsBroken += 1
      close(id, notifyOpener: true, notifyAcceptor: true, time: time)
    }
    return chosen.count
  }

  /// Ends the connections selected by `isChosen`, notifying at most one side. Returns their number.
  mutating func halfOpenConnections(
    time: UInt64, where isChosen: (_ opener: Int, _ acceptor: Int) -> Bool
  ) -> Int {
    var count = 0
    for id in open where isChosen(connections[id].opener, connections[id].acceptor) {
      let notified = random.below(3)
      halfOpen(id, notifyOpener: notified == 1, notifyAcceptor: notified == 2, time: time)
      count += 1
    }
    return count
  }

  private mutating func halfOpen(
    _ id: Int, notifyOpener: Bool, notifyAcceptor: Bool, time: UInt64
  ) {
    counts.halfOpened += 1
    connections[id].isHalfOpen = true
    close(id, notifyOpener: notifyOpener, notifyAcceptor: notifyAcceptor, time: time)
  }

  /// Whether an established connection from `opener` to `acceptor` exists.
  func isConnected(from opener: Int, to acceptor: Int) -> Bool {
    open.contains {
      connections[$0].opener == opener && connections[$0].acceptor == acceptor
        && connections[$0].isAccepted && !connections[$0].hasOpenerLeft
        && !connections[$0].hasAcceptorLeft
    }
  }

  /// Ends all connections of an endpoint whose process has died. After a power loss, about half of
  /// them become half-open, and the peers of the others notice only after a delay.
  mutating func endpointDied(_ endpoint: Int, losesPower: Bool, time: UInt64) {
    let chosen = open.filter {
      connections[$0].opener == endpoint || connections[$0].acceptor == endpoint
    }
    for id in chosen {
      let isOpener = connections[id].opener == endpoint
      if losesPower, random.chance(1, in: 2) {
        halfOpen(id, notifyOpener: false, notifyAcceptor: false, time: time)
        forgotten[endpoint].append(id)
        continue
      }
      let notified = time + (losesPower ? 200_000_000 + random.below(800_000_000) : 0)
      close(id, notifyOpener: !isOpener, notifyAcceptor: isOpener, time: notified)
    }
  }

  /// Restores an endpoint's power. From now on, it answers its half-open connections with a reset.
  mutating func endpointIsBack(_ endpoint: Int) {
    for id in forgotten[endpoint] { connections[id].resetsOnNextFrame = true }
    forgotten[endpoint] = []
  }
}
