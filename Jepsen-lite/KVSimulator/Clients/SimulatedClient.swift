import KVBase
import KVClientCore
import KVCommand
import KVLeaderless
import KVWire

/// One client process. Drives a `ClientCore` and its connections like the real client library does.
///
/// The client has several lanes, which act like threads: each lane issues one operation at a time.
final class SimulatedClient {
  /// An operation that is waiting for its response.
  struct Pending {
    var call: CallID
    var operation: PlannedOperation
    var start: UInt64
    /// For each group, the highest index acknowledged to any client when the operation started.
    var minimumIndexes: [UInt64]
    /// For a cp session read, the highest log index that this client had seen in the key's Raft
    /// group when the read started. Zero if the client did not know the key's group yet.
    var after: LogIndex
    /// For a stale read, the maximum age of the result; `nil` if there is no limit.
    var maximumAge: TimeAmount?
    /// For a session read in an ap keyspace, the latest version of the key that this client had
    /// seen when the read started.
    var seen = Version.zero
    /// For an ap write, the versions that the client had read and that the write may supersede.
    var shown: [Version] = []
    /// The writes to the key that were acknowledged before this operation started. Set only for ap
    /// keys that are always accessed at `quorum` or `all`.
    var known: APChecks.Known?
    /// For an ap write at `all`, the latest timestamp in each partition when the write started.
    var latestApplied: [HybridTime]?
  }

  struct Lane {
    var pending: Pending?
    /// The value last read from each register. A compare-and-set uses it as the expected value, so
    /// that it has a chance to succeed.
    var lastSeen: [String: String?] = [:]
  }

  let index: Int
  let endpoint: Int
  /// The only node that accepts this client's connections; `nil` if all nodes do.
  private let pinnedNode: Int?
  private var core: ClientCore
  private var outputs = ClientOutputs()
  /// Cleared output buffers, kept for reuse.
  private var spareOutputs: [ClientOutputs] = []
  var random: SeededRandom
  var lanes: [Lane]
  /// The network connection to each peer, indexed by the core's `PeerID`.
  private var connections: [Int?] = []
  private var lastCall: UInt64 = 0
  /// How far the wall clock of the client's machine is ahead, in milliseconds.
  private let clockAhead: Int64
  /// In-flight calls that end the client's sessions. They run in the background, separately from
  /// the workload's operations.
  private var leaving: [CallID] = []
  /// Time of the scheduled wake-up, or `.max` if there is none.
  private var wakeAt: UInt64 = .max
  var seen: SeenByClient
  var apSession = APSession()

  init(
    index: Int, endpoint: Int, pinnedNode: Int?, lanes: Int, groups: Int, settings: ClientSettings,
    clockAhead: Int64, random: SeededRandom
  ) {
    self.index = index
    self.endpoint = endpoint
    self.pinnedNode = pinnedNode
    self.random = random
    self.clockAhead = clockAhead
    core = ClientCore(
      settings: settings, random: self.random.fork(), now: Self.now(0, clockAhead: clockAhead))
    self.lanes = Array(repeating: Lane(), count: lanes)
    seen = SeenByClient(groups: groups)
  }

  /// Returns the client's clock readings at `time`. Client clocks have an offset but do not drift.
  private static func now(_ time: UInt64, clockAhead: Int64) -> Now {
    Now(
      instant: Instant(nanoseconds: time + 1_000_000_000),
      wallMilliseconds: UInt64(
        Int64(SimulatedClock.wallStart + time / 1_000_000) + clockAhead))
  }

  func now(_ time: UInt64) -> Now { Self.now(time, clockAhead: clockAhead) }

  var lostCuts: Int { core.lostCuts }

  /// Returns the process number under which a lane (one of the client's simulated threads) appears
  /// in the history.
  func process(lane: Int) -> Int { index * lanes.count + lane }

  // MARK: Inputs

  func begin(
    _ operation: PlannedOperation, lane: Int, timeout: TimeAmount, _ world: World
  ) {
    let operation = apSession.executable(operation, world.options.profile.apSettings)
    lastCall += 1
    let call = CallID(lastCall)
    var options = CallOptions(timeout: timeout)
    var after = LogIndex.zero
    var maximumAge: TimeAmount?
    if operation.isSaga { options.keyspace = KeyspaceDescriptor.sagas.name }
    options.consistency = operation.level
    options.timeToLive = operation.timeToLive
    var shown: [Version] = []
    if world.options.profile.apSettings != nil {
      shown = apSession.fill(&options, operation, &random)
      if lastCall % 61 == 0 { options.session = apSession.forged }
      world.observer.ap.siblings.begins(KeyName(operation.key), shown: shown)
      if world.options.profile.isMergeable { world.observer.mergeable.started(operation) }
    } else if case .read(let level) = operation.kind {
      options.consistency = level
      if level == .stale {
        maximumAge = Self.maximumAge(of: lastCall)
        options.maximumAge = maximumAge
      }
      if level == .session, let index = seen.index(of: operation.key) {
        after = index
        options.after = after
      }
    }
    lanes[lane].pending = Pending(
      call: call, operation: operation, start: world.time,
      minimumIndexes: world.observer.effects.minimumIndexes,
      after: after, maximumAge: maximumAge)
    lanes[lane].pending?.shown = shown
    // A membership change can lose a disk, and with it the only copy of a write.
    if operation.level == .all, !world.options.profile.changesMembers {
      lanes[lane].pending?.latestApplied = world.observer.apLogs.latestApplied
    }
    if world.options.profile.apSettings != nil, operation.isStrictQuorumKey {
      lanes[lane].pending?.known = world.observer.ap.known(of: KeyName(operation.key))
    }
    if case .read(.session) = operation.kind {
      lanes[lane].pending?.seen = apSession.seen(operation.key)
    }
    world.observer.counts.operations += 1
    world.record(
      10, UInt64(process(lane: lane)), call.rawValue,
      "c\(index + 1).\(lane) starts call \(call.rawValue): \(operation.kind) "
        + operation.key.replacing("\0", with: "/"))
    core.call(
      call, operation.call, options: options, now: now(world.time), into: &outputs)
  }

  /// Ends the client's sessions in all groups that have no request in flight. The client keeps
  /// running.
  func endSessions(_ world: World) {
    leaving.append(call(.endSessions, timeout: ClientLimits.sessionEndTimeout, world))
  }

  /// Starts a call that belongs to no lane.
  func call(_ operation: ClientOperation, timeout: TimeAmount, _ world: World) -> CallID {
    call(operation, options: CallOptions(timeout: timeout), world)
  }

  func call(_ operation: ClientOperation, options: CallOptions, _ world: World) -> CallID {
    lastCall += 1
    core.call(CallID(lastCall), operation, options: options, now: now(world.time), into: &outputs)
    return CallID(lastCall)
  }

  /// Handles the completion of `call` if `endSessions` started it. Returns false for any other
  /// call.
  func finishEndSessions(_ call: CallID) -> Bool {
    guard let position = leaving.firstIndex(of: call) else { return false }
    leaving.remove(at: position)
    return true
  }

  private static func maximumAge(of call: UInt64) -> TimeAmount? {
    switch call % 4 {
    case 0: nil
    case 1: .milliseconds(150)
    case 2: .milliseconds(400)
    default: .seconds(1)
    }
  }

  /// Ticks the client core at a scheduled wake-up. Returns false, without ticking, if the wake-up
  /// has since been rescheduled.
  func wake(_ world: World) -> Bool {
    guard wakeAt == world.time else { return false }
    wakeAt = .max
    let now = now(world.time)
    core.tick(now: now, into: &outputs)
    if world.options.plant == nil,
      let broken = core.brokenLinkInvariant(now: now, isAfterTick: true)
    {
      world.violate(.linkInvariant, "c\(index + 1): \(broken)")
    }
    return true
  }

  /// Passes a network event to the core. Returns false if the event was dropped instead.
  func receive(_ arrival: ClientArrival, _ world: World) -> Bool {
    let now = now(world.time)
    switch arrival {
    case .opened(let connection):
      guard let peer = peer(of: connection) else { return false }
      core.opened(peer, now: now, into: &outputs)
    case .frame(let connection, let frame):
      guard let peer = peer(of: connection), check(frame, world) else { return false }
      core.received(
        frame.type, stream: frame.stream, frame.payload, from: peer, now: now, into: &outputs)
    case .closed(let connection, let isRefused):
      guard let peer = peer(of: connection) else { return false }
      connections[Int(peer.rawValue)] = nil
      core.closed(peer, refused: isRefused, now: now, into: &outputs)
    }
    return true
  }

  private func peer(of connection: Int) -> PeerID? {
    connections.firstIndex(of: connection).map { PeerID(UInt32($0)) }
  }

  /// Reports a violation if a node's HELLO or response cannot be decoded. Returns whether to pass
  /// the frame to the core.
  private func check(_ frame: Frame, _ world: World) -> Bool {
    switch frame.type {
    case .hello where (try? Hello(decoding: frame.payload)) == nil:
      world.violate(.peerProtocol, "a client cannot decode a node's HELLO")
      return false
    case .response:
      do throws(WireError) {
        _ = try Reply(decoding: frame.payload)
      } catch {
        world.violate(.peerProtocol, "a client cannot decode a reply: \(error)")
      }
    default: break
    }
    return true
  }

  // MARK: Outputs

  /// Executes the network actions that the client core has requested. Returns the core's outputs,
  /// or `nil` if there are none. The caller must process the completed calls in them and then pass
  /// them to `reuse`.
  func executeSteps(_ world: World) -> ClientOutputs? {
    guard !outputs.isEmpty else { return nil }
    var carried = spareOutputs.popLast() ?? ClientOutputs()
    swap(&carried, &outputs)
    for step in carried.steps { execute(step, carried.sendBytes, world) }
    world.drainNetwork()
    return carried
  }

  func reuse(_ carried: consuming ClientOutputs) {
    carried.removeAll()
    spareOutputs.append(carried)
  }

  private func execute(
    _ step: ClientOutputs.Step, _ bytes: ByteWriter, _ world: World
  ) {
    switch step {
    case .connect(let peer): connect(peer, world)
    case .send(let send):
      guard let connection = connection(of: send.peer) else { return }
      let payload = Bytes(Array(bytes.bytes[send.start..<send.end]))
      let frame = Frame(type: send.type, stream: send.stream, payload: payload)
      world.transports.network.send(
        connection, toOpener: false, .frame(frame), time: world.time)
      if world.options.profile.clientsMisuse, send.type == .request {
        misuse(frame, connection, world)
      }
    case .close(let peer):
      guard let connection = connection(of: peer) else { return }
      connections[Int(peer.rawValue)] = nil
      world.transports.network.close(
        connection, notifyOpener: false, notifyAcceptor: true, time: world.time)
    case .closeAfterSending(let peer):
      guard let connection = connection(of: peer) else { return }
      connections[Int(peer.rawValue)] = nil
      world.transports.network.closeWhenSent(connection, byOpener: true, time: world.time)
    }
  }

  /// For one mutation in 32, also sends a different command with the same sequence number.
  private func misuse(_ frame: Frame, _ connection: Int, _ world: World) {
    guard random.chance(1, in: 32), let payload = Misuse.request(beside: frame.payload) else {
      return
    }
    world.transports.network.send(
      connection, toOpener: false,
      .frame(
        Frame(type: .request, stream: Misuse.streams | frame.stream, payload: payload)),
      time: world.time)
  }

  private func connection(of peer: PeerID) -> Int? {
    Int(peer.rawValue) < connections.count ? connections[Int(peer.rawValue)] : nil
  }

  private func connect(_ peer: PeerID, _ world: World) {
    let at = Int(peer.rawValue)
    while connections.count <= at { connections.append(nil) }
    guard let node = world.transports.node(at: core.address(of: peer)) else { return }
    guard pinnedNode == nil || pinnedNode == node else {
      return core.closed(peer, refused: true, now: now(world.time), into: &outputs)
    }
    connections[at] = world.dial(from: endpoint, to: node)
  }

  func scheduleWake(_ world: World) {
    guard let deadline = core.nextDeadline else { return }
    let shown = now(world.time).instant.nanoseconds
    let due = world.time + (max(deadline.nanoseconds, shown) - shown)
    guard due < wakeAt, due < UInt64.max / 2 else { return }
    wakeAt = due
    world.schedule(.clientWake(client: index), at: due)
  }
}

/// The log indexes that a client has seen in responses. Session reads use them as a lower bound.
struct SeenByClient {
  /// The group that serves each key.
  private var groups: [String: GroupID] = [:]
  /// The highest index seen in each group.
  private var indexes: [LogIndex]

  init(groups: Int) { indexes = Array(repeating: .zero, count: groups) }

  /// Returns the highest index seen in the key's group, or `nil` if that group is not known yet.
  func index(of key: String) -> LogIndex? { groups[key].map { indexes[Int($0.rawValue)] } }

  mutating func add(_ receipt: Receipt, of key: String) {
    groups[key] = receipt.group
    let at = Int(receipt.group.rawValue)
    indexes[at] = max(indexes[at], receipt.index)
  }
}
