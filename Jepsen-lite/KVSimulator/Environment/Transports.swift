import KVBase
internal import KVNodeContract
import KVNodeCore
import KVWire

/// An input that the network delivers to a node or a client.
enum Arrival {
  case node(Int, NodeInput)
  case client(Int, ClientArrival)
}

enum ClientArrival {
  case opened(connection: Int)
  case frame(connection: Int, Frame)
  case closed(connection: Int, isRefused: Bool)
}

/// Connects the nodes and clients to `SimulatedNetwork`. Tracks which machine listens at each
/// address, and translates between the cores' connection IDs and the network's. The cores
/// themselves decide which frames to send and when to reconnect.
///
/// A core identifies an accepted connection by the network's ID, and a connection that it dialed by
/// an ID of its own.
struct Transports {
  private struct Machine {
    var isRunning = false
    /// A machine without power does not respond to connection attempts.
    var hasPower = true
    /// The connections that the node has dialed, each with the core's ID and the network's ID.
    var dialed: [(core: ConnectionID, network: Int)] = []
  }

  var network: SimulatedNetwork
  private var machines: [Machine]
  /// Every address that each node has had, oldest first.
  private var addresses: [[String]]
  private var dials: DialChecks
  private(set) var framesWithoutConnection: UInt64 = 0

  init(nodes: Int, clients: Int, latenessNanoseconds: UInt64, random: SeededRandom) {
    network = SimulatedNetwork(
      endpoints: nodes + clients, latenessNanoseconds: latenessNanoseconds, random: random)
    machines = Array(repeating: Machine(), count: nodes)
    addresses = (0..<nodes).map { [Self.address(of: $0)] }
    dials = DialChecks(endpoints: nodes + clients)
  }

  static func address(of node: Int) -> String { "127.0.0.1:\(7401 + node)" }

  /// Returns the node that has or once had `address`. Clients can reach a node at any of its
  /// addresses.
  func node(at address: String) -> Int? { addresses.firstIndex { $0.contains(address) } }

  /// Whether `address` is the node's current address. Other nodes can reach it only at that
  /// address.
  func listens(_ node: Int, at address: String) -> Bool { addresses[node].last == address }

  /// Moves a node to an address that was never used before, and returns that address.
  mutating func changeAddress(of node: Int) -> String {
    let address = "127.0.0.\(addresses[node].count + 1):\(7401 + node)"
    addresses[node].append(address)
    return address
  }

  func isRunning(_ node: Int) -> Bool { machines[node].isRunning }

  private func name(_ endpoint: Int) -> String {
    endpoint < machines.count ? "n\(endpoint + 1)" : "c\(endpoint - machines.count + 1)"
  }

  // MARK: Machines

  mutating func powerOn(_ node: Int) {
    if !machines[node].hasPower { network.endpointIsBack(node) }
    machines[node].hasPower = true
    dials.restarted(node)
  }

  mutating func processStarted(_ node: Int) { machines[node].isRunning = true }

  mutating func processEnded(_ node: Int, losesPower: Bool, time: UInt64) {
    machines[node] = Machine(isRunning: false, hasPower: !losesPower)
    network.endpointDied(node, losesPower: losesPower, time: time)
  }

  // MARK: Commands from the cores

  /// Records a dial. Returns a description of the violation if the link failed to back off,
  /// otherwise `nil`.
  mutating func countDial(from opener: Int, to acceptor: Int, time: UInt64) -> String? {
    dials.dialed(from: opener, to: acceptor, time: time).map {
      "missing back-off: \(name(opener)) dialed \(name(acceptor)) \($0)"
    }
  }

  mutating func dialed(_ connection: ConnectionID, as id: Int, by node: Int) {
    machines[node].dialed.append((connection, id))
  }

  mutating func send(
    _ frame: Frame, on connection: ConnectionID, of node: Int, time: UInt64
  ) {
    guard let (id, isOpener) = find(connection, of: node) else {
      framesWithoutConnection += 1
      return
    }
    network.send(id, toOpener: !isOpener, .frame(frame), time: time)
  }

  /// Delivers a frame of the node at `time`, unless the connection has ended by then.
  mutating func deliver(_ frame: Frame, on connection: ConnectionID, of node: Int, at time: UInt64)
  {
    guard let (id, isOpener) = find(connection, of: node) else { return }
    network.scheduled.append((time, .arrive(connection: id, toOpener: !isOpener, .frame(frame))))
  }

  mutating func close(_ connection: ConnectionID, of node: Int, time: UInt64) {
    guard let (id, isOpener) = release(connection, of: node) else { return }
    network.close(id, notifyOpener: !isOpener, notifyAcceptor: isOpener, time: time)
  }

  mutating func closeWhenSent(_ connection: ConnectionID, of node: Int, time: UInt64) {
    guard let (id, isOpener) = release(connection, of: node) else { return }
    network.closeWhenSent(id, byOpener: isOpener, time: time)
  }

  /// Returns the endpoint at the other side of a node's connection, or `nil` if it is unknown.
  func otherSide(of connection: ConnectionID, at node: Int) -> Int? {
    guard let (id, isOpener) = find(connection, of: node) else { return nil }
    return isOpener ? network.connections[id].acceptor : network.connections[id].opener
  }

  /// Returns the acceptor of a connection that the node has dialed, and the acceptor's ID for it.
  func acceptor(of connection: ConnectionID, at node: Int) -> (node: Int, id: ConnectionID)? {
    guard case (let id, true)? = find(connection, of: node) else { return nil }
    return (network.connections[id].acceptor, ConnectionID(UInt64(id)))
  }

  private func find(
    _ connection: ConnectionID, of node: Int
  ) -> (network: Int, isOpener: Bool)? {
    if let dialed = machines[node].dialed.first(where: { $0.core == connection }) {
      return (dialed.network, true)
    }
    guard connection.rawValue < UInt64(network.connections.count) else { return nil }
    return (Int(connection.rawValue), false)
  }

  /// Looks up a connection that the core is closing. A dialed connection is also forgotten, so that
  /// the core gets no more events for it.
  private mutating func release(
    _ connection: ConnectionID, of node: Int
  ) -> (network: Int, isOpener: Bool)? {
    let found = find(connection, of: node)
    machines[node].dialed.removeAll { $0.core == connection }
    return found
  }

  // MARK: Delivery

  mutating func arrival(
    of event: SimulatedNetwork.Event, time: UInt64, _ observer: inout Observer
  ) -> Arrival? {
    switch event {
    case .arrive(let id, let toOpener, let item):
      guard network.delivers(id, toOpener: toOpener) else { return nil }
      return delivered(id, toOpener: toOpener, item, time: time, &observer)
    case .gone(let id, let toOpener, let isRefused):
      return ended(id, toOpener: toOpener, isRefused: isRefused, time: time, &observer)
    case .stalled(let id):
      network.stalled(id, time: time)
      return nil
    }
  }

  private mutating func delivered(
    _ id: Int, toOpener: Bool, _ item: SimulatedItem, time: UInt64, _ observer: inout Observer
  ) -> Arrival? {
    let connection = network.connections[id]
    let to = toOpener ? connection.opener : connection.acceptor
    let from = toOpener ? connection.acceptor : connection.opener
    observer.record(
      time, 1, UInt64(id) << 1 | (toOpener ? 1 : 0), XXH3.hash(item.payload),
      "\(name(to)) receives from \(name(from)): \(item.text)")
    if case .end = item {
      network.close(id, notifyOpener: false, notifyAcceptor: false, time: time)
      return ended(id, toOpener: toOpener, isRefused: false, time: time, &observer)
    }
    guard to < machines.count else {
      switch item {
      case .accepted: return .client(to - machines.count, .opened(connection: id))
      case .frame(let frame): return .client(to - machines.count, .frame(connection: id, frame))
      case .dial, .end: return nil
      }
    }
    guard machines[to].isRunning else {
      // A powered machine without a process refuses the connection; one without power stays silent.
      if machines[to].hasPower {
        network.close(id, notifyOpener: true, notifyAcceptor: false, refused: true, time: time)
      }
      return nil
    }
    guard let name = coreName(of: id, toOpener: toOpener, at: to) else { return nil }
    switch item {
    case .dial:
      network.send(id, toOpener: true, .accepted, time: time)
      return .node(to, .accepted(name, from: self.name(from)))
    case .accepted: return .node(to, .opened(name))
    case .frame(let frame): return .node(to, .frame(name, frame))
    case .end: return nil
    }
  }

  /// Returns the core's ID for a network connection. Returns `nil` if the node dialed the
  /// connection and has since closed or lost it.
  private func coreName(of id: Int, toOpener: Bool, at node: Int) -> ConnectionID? {
    guard toOpener else { return ConnectionID(UInt64(id)) }
    return machines[node].dialed.first { $0.network == id }?.core
  }

  private mutating func ended(
    _ id: Int, toOpener: Bool, isRefused: Bool, time: UInt64, _ observer: inout Observer
  ) -> Arrival? {
    let connection = network.connections[id]
    let to = toOpener ? connection.opener : connection.acceptor
    observer.record(
      time, 2, UInt64(id) << 1 | (toOpener ? 1 : 0), isRefused ? 1 : 0,
      "\(name(to)) loses connection \(id)\(isRefused ? " (refused)" : "")")
    guard to < machines.count else {
      return .client(to - machines.count, .closed(connection: id, isRefused: isRefused))
    }
    guard let name = coreName(of: id, toOpener: toOpener, at: to) else { return nil }
    machines[to].dialed.removeAll { $0.core == name }
    return .node(to, .closed(name, isRefused: isRefused))
  }
}
