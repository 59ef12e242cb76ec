import KVBase
import KVCommand
internal import KVPlacement
import KVSaga
import KVWire

/// Sends requests with the guests' credentials, whether or not they are permitted. It writes its
/// own frames, so that it can reuse other users' client IDs. `AccessChecks` checks the replies.
struct GuestClient {
  private static let stepInterval: UInt64 = 25_000_000
  /// A connection that has been silent for this long may be half-open, and is replaced.
  private static let silenceLimit: UInt64 = 3_000_000_000

  private struct Connection {
    var id: Int
    var node: Int
    /// `nil` authenticates by certificate.
    var token: AccessToken?
    var isReady = false
    var lastHeard: UInt64
  }

  /// The index that follows those of the workload's clients.
  let index: Int
  private var random: SeededRandom
  private var connections: [Connection] = []
  /// Numbers the streams and the sagas.
  private var count: UInt32 = 0
  private var lastMutation: Command?

  init(index: Int, random: SeededRandom) {
    self.index = index
    self.random = random
  }

  mutating func act(_ world: World) {
    defer { world.drainNetwork() }
    let isOver = world.time >= world.loadEnds
    for old in connections where isOver || world.time > old.lastHeard + Self.silenceLimit {
      close(old.id, world)
    }
    guard !isOver else { return }
    world.schedule(.guestStep, at: world.time + Self.stepInterval)
    count += 1
    let profile = world.options.profile
    let (request, group) = nextRequest(world)
    let leader = request.consistency == .stale ? nil : world.leader(of: Int(group.rawValue))?.node
    let node = leader ?? Int(random.below(UInt64(profile.nodes)))
    let secret = SimulatedCredentials.secret(random.below(AccessOperator.tokens), of: anyGuest())
    var token = random.chance(1, in: 5) ? nil : AccessToken(secret)
    // Only a node may act for a user, so this must be refused like any unknown token.
    if count % 16 == 0 { token = AccessToken(actingFor: SimulatedCredentials.workloadUser) }
    guard let connection = connections.first(where: { $0.node == node && $0.token == token }) else {
      let id = world.transports.network.open(
        from: profile.nodes + index, to: node, time: world.time)
      return connections.append(Connection(id: id, node: node, token: token, lastHeard: world.time))
    }
    guard connection.isReady else { return }
    var writer = ByteWriter()
    request.encode(into: &writer)
    send(Frame(type: .request, stream: count, payload: writer.take()), connection.id, world)
  }

  mutating func receive(_ arrival: ClientArrival, _ world: World) {
    defer { world.drainNetwork() }
    switch arrival {
    case .opened(let id):
      var hello = Hello(
        role: .client, clusterID: 0, creationDigest: 0, node: NodeID(0), directoryID: 0,
        isEmptyNode: false, software: "guest")
      hello.token = connections.first { $0.id == id }?.token
      var writer = ByteWriter()
      hello.encode(into: &writer)
      send(Frame(type: .hello, stream: 0, payload: writer.take()), id, world)
    case .frame(let id, let frame):
      guard let at = connections.firstIndex(where: { $0.id == id }) else { return }
      connections[at].lastHeard = world.time
      if frame.type == .hello { connections[at].isReady = true }
      if frame.type == .goaway { close(id, world) }
    case .closed(let id, _): connections.removeAll { $0.id == id }
    }
  }

  private func send(_ frame: Frame, _ id: Int, _ world: World) {
    world.transports.network.send(id, toOpener: false, .frame(frame), time: world.time)
  }

  private mutating func close(_ id: Int, _ world: World) {
    connections.removeAll { $0.id == id }
    world.transports.network.close(id, notifyOpener: false, notifyAcceptor: true, time: world.time)
  }

  // MARK: Requests

  private mutating func anyGuest() -> String { SimulatedCredentials.guests[Int(random.below(2))] }

  private mutating func anyPrefix() -> String {
    random.chance(1, in: 5) ? SimulatedCredentials.forbiddenPrefix : anyGuest()
  }

  private mutating func nextRequest(_ world: World) -> (Request, GroupID) {
    let key = Bytes(anyPrefix() + "-key")
    // All guests use the same client ID.
    let session = SessionStamp(
      client: ClientID(createdMilliseconds: SimulatedClock.wallStart, random: 1),
      sequence: UInt64(count), lowestUnacknowledged: UInt64(count))
    var command = Command(session: session, body: .mutate(keyspace: .default, key: key, .delete()))
    switch random.below(16) {
    case 0: return (Request(.status), .meta)
    case 1...4:
      let other = Bytes(anyPrefix() + "{\(key.text ?? "")}")
      let read: ReadCommand =
        random.chance(1, in: 3)
        ? .multiGet(keyspace: .default, keys: [key, other]) : .get(keyspace: .default, key: key)
      return (Request(.read(read), consistency: .stale), .meta)
    case 5: break
    case 6: command.body = .mutate(keyspace: .default, key: key, .put(value: "1"))
    case 7...8: command.body = .mutate(keyspace: .default, key: key, .add(delta: 1))
    case 9: command.body = saga(world)
    case 10...13: command = lastMutation ?? command
    default:
      // The latest mutation is often a workload client's. No guest may write its key.
      guard let latest = world.observer.access.latestMutation else { break }
      command = latest.command
      if random.chance(1, in: 2) { command.body = .endSession }
      return (Self.request(command, to: latest.group), latest.group)
    }
    lastMutation = command
    let partitions = world.options.profile.partitions
    let group = GroupID(
      partition: Ring.partition(of: command.target?.key ?? key, partitions: partitions))
    return (Self.request(command, to: group), group)
  }

  private static func request(_ command: Command, to group: GroupID) -> Request {
    var writer = ByteWriter()
    command.encode(into: &writer)
    return Request(
      .mutate(command, encoded: writer.take()), deadline: .seconds(1),
      group: command.target == nil ? group : nil)
  }

  /// Returns the start of a saga. In half of the sagas, the second step is forbidden.
  private mutating func saga(_ world: World) -> CommandBody {
    let second = random.chance(1, in: 2) ? SimulatedCredentials.forbiddenPrefix : anyGuest()
    let steps = [anyGuest(), second].enumerated().map {
      SagaOperation(.default, Bytes("\($1)/\(count)-\($0)"), .add(delta: 1), role: .compensatable)
    }
    let plan = SagaPlan(
      createdMilliseconds: Workload.sagaCreation(world.time), title: "guest", steps: steps)
    return .mutate(
      keyspace: .sagas, key: Bytes("guest-\(count)"), .put(value: SagaRequest.start(plan).encoded))
  }
}
