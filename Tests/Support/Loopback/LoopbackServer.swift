import KVBase
import KVCommand
import KVLoop
import KVTLS
import KVWire

/// A one-node cluster on loopback that speaks the protocol and stores one dictionary. A test can
/// inject the failures of a real connection.
final class LoopbackServer: ListenerHandler, @unchecked Sendable {
  enum Mood: Sendable {
    case normal
    /// The server accepts requests and never responds.
    case silent
    /// The server sends invalid bytes instead of the next response.
    case garbageOnce
    /// The server executes the next request, and closes the connection instead of responding.
    case hangUpOnce
  }

  struct Counts: Sendable {
    var mood = Mood.normal
    var clusterID: UInt64 = 7
    var requests = 0
    var connections = 0
    var pongs = 0
    /// The groups in which a client has ended its session.
    var left: [GroupID?] = []
    /// The number of cluster maps that the server has returned.
    var maps = 0
    /// The keyspace `new` is missing from this many cluster maps, as on a node that lags.
    var staleMaps = Int.max
    /// The names of the keyspaces that clients have dropped.
    var dropped: [String] = []
    /// Changes each cluster map before it is returned.
    var adjustMap: @Sendable (inout ClusterMap) -> Void = { _ in }
    /// The encoded record that a read of any saga returns.
    var sagaRecord: Bytes?
    /// The token or the certificate's common name of each HELLO.
    var credentials: [String] = []
    /// Sent instead of HELLO.
    var refusal: Goaway?
    /// Returns the error with which to answer a request, if any.
    var failure: @Sendable (Request) -> Failure? = { _ in nil }
    /// Returns the result of a transaction. By default, they can only get, put and delete.
    var transaction: (@Sendable (Transaction) -> CommandResult)?
    /// Without it, the server ignores the cuts of requests.
    var cuts: LoopbackCuts?
  }

  let loop: EventLoop
  private let thread: NamedThread
  /// Shared with the test.
  let shared = Locked(Counts())

  // Used only on the loop's thread.
  private var listener: Listener?
  private(set) var port: UInt16 = 0
  var data: [Bytes: Record] = [:]
  var quorum = LoopbackQuorum()
  var results: [UInt64: CommandResult] = [:]
  var index: UInt64 = 0

  private init() throws {
    let loop = try EventLoop()
    self.loop = loop
    thread = loop.start(name: "loopback")
  }

  static func start(tls: TLSContext? = nil) async throws -> LoopbackServer {
    let server = try LoopbackServer()
    await withCheckedContinuation { continuation in
      let posted = server.loop.post {
        server.listen(tls)
        continuation.resume()
      }
      precondition(posted, "the loop refuses work")
    }
    return server
  }

  private func listen(_ tls: TLSContext?) {
    do {
      listener = try Listener(
        loop: loop, on: HostPort(host: "127.0.0.1", port: 0), connectionLimit: 1024, tls: tls,
        handler: self)
    } catch {
      preconditionFailure("\(error)")
    }
    port = listener?.port ?? 0
  }

  func stop() {
    loop.stop()
    thread.join()
  }

  var endpoint: String { "127.0.0.1:\(port)" }

  func set(_ mood: Mood) { shared.withLock { $0.mood = mood } }

  // MARK: ListenerHandler

  func listener(_ listener: Listener, didAccept connection: Connection) {
    shared.withLock { $0.connections += 1 }
    connection.handler = ServedConnection(server: self)
  }

  func listener(_ listener: Listener, didRefuse error: LoopError) {}
}

/// The connection of one client.
final class ServedConnection: ConnectionHandler {
  private let server: LoopbackServer
  private var decoder = FrameDecoder()

  init(server: LoopbackServer) { self.server = server }

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    decoder.feed(bytes)
    do {
      while connection.isOpen, let frame = try decoder.next() { try take(frame, connection) }
    } catch {
      connection.close()
    }
  }

  func connection(_ connection: Connection, didClose reason: CloseReason) {}

  private func take(_ frame: Frame, _ connection: Connection) throws(WireError) {
    switch frame.type {
    case .hello:
      let name =
        try Hello(decoding: frame.payload).token?.secret.text ?? connection.peerIdentity?.commonName
      server.shared.withLock { $0.credentials.append(name ?? "") }
      if let refusal = server.shared.withLock({ $0.refusal }) {
        let position = FrameEncoder.begin(.goaway, stream: 0, into: &connection.output)
        refusal.encode(into: &connection.output)
        FrameEncoder.end(position, into: &connection.output)
        return connection.setNeedsFlush()
      }
      let hello = Hello(
        role: .node, clusterID: server.shared.withLock { $0.clusterID }, creationDigest: 1,
        node: NodeID(1), directoryID: 1, isEmptyNode: false, software: "loopback")
      let position = FrameEncoder.begin(.hello, stream: 0, into: &connection.output)
      hello.encode(into: &connection.output)
      FrameEncoder.end(position, into: &connection.output)
      FrameEncoder.append(
        Frame(type: .ping, stream: 3, payload: "are you there"), into: &connection.output)
      connection.setNeedsFlush()
    case .pong: server.shared.withLock { $0.pongs += frame.payload == "are you there" ? 1 : 0 }
    case .request: try answer(frame, connection)
    case .ping:
      let pong = Frame(type: .pong, stream: frame.stream, payload: frame.payload)
      FrameEncoder.append(pong, into: &connection.output)
      connection.setNeedsFlush()
    case .goaway: break
    default: connection.close()
    }
  }

  private func answer(_ frame: Frame, _ connection: Connection) throws(WireError) {
    let mood = server.shared.withLock { shared in
      shared.requests += 1
      let mood = shared.mood
      if mood != .silent { shared.mood = .normal }
      return mood
    }
    let request = try Request(decoding: frame.payload)
    var reply: Reply = server.reply(to: request)
    if let cut: CutRequest = request.cut?.value {
      reply = server.shared.withLock { $0.cuts?.reply(to: cut, plain: reply) } ?? reply
    }
    switch mood {
    case .silent: return
    case .hangUpOnce: connection.close()
    case .garbageOnce:
      connection.write("these bytes are no frame at all")
    case .normal:
      let position = FrameEncoder.begin(
        .response, stream: frame.stream, into: &connection.output)
      reply.encode(into: &connection.output)
      FrameEncoder.end(position, into: &connection.output)
      connection.setNeedsFlush()
    }
  }
}

extension LoopbackServer {
  private var receipt: KVWire.Receipt {
    KVWire.Receipt(
      served: .commit, node: NodeID(1), group: GroupID(1), term: Term(1), index: LogIndex(index),
      replicas: 1)
  }

  fileprivate func reply(to request: Request) -> Reply {
    if let failure = shared.withLock({ $0.failure })(request) { return .failed(failure) }
    if let reply = quorum.reply(to: request) { return reply }
    switch request.body {
    case .map:
      let node = MemberRecord(node: NodeID(1), directoryID: 1, address: endpoint)
      let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
      var map = ClusterMap(
        forming: shared.withLock { $0.clusterID }, members: [node], replicaSets: [set, set],
        defaultMode: .cp)
      map.keyspaces.append(LoopbackQuorum.keyspace)
      map.version = .oldestServed
      shared.withLock { $0.maps += 1 }
      if shared.withLock({ $0.maps > $0.staleMaps }) {
        map.keyspaces.append(KeyspaceDescriptor(id: KeyspaceID(3), name: "new", mode: .cp))
      }
      let dropped = shared.withLock { $0.dropped }
      map.keyspaces.removeAll { dropped.contains($0.name) }
      shared.withLock { $0.adjustMap }(&map)
      return .map(ClusterView(map: map, leaders: [NodeID(1), NodeID(1)]))
    case .mutate(let command, _):
      if command.body == .endSession { shared.withLock { $0.left.append(request.group) } }
      return .applied(apply(command), receipt)
    case .read(.get(.sagas, _)):
      let record = shared.withLock { $0.sagaRecord }.map { Record(version: .zero, value: $0) }
      return .read(.record(record), receipt)
    case .read(.get(_, let key)): return .read(.record(data[key]), receipt)
    case .read(.multiGet(_, let keys)): return .read(.records(keys.map { data[$0] }), receipt)
    case .read(.scan(let scan)):
      let keys = data.keys.filter { key in
        key >= scan.from && scan.to.map { key < $0 } ?? true
      }.sorted()
      let page = keys.prefix(scan.limit).map { key in
        var record = data[key] ?? Record(version: .zero, value: "")
        if scan.keysOnly { record.value = "" }
        return ScannedRecord(key: key, record: record)
      }
      return .read(.page(page, more: keys.count > scan.limit), receipt)
    case .read(.pending(let read)):
      var plain = request
      plain.body = .read(read)
      return reply(to: plain)
    case .read(.transaction(let transaction)):
      if let answer = shared.withLock({ $0.transaction }) {
        return .applied(answer(transaction), receipt)
      }
      let records = transaction.then.map { operation -> OperationResult in
        if case .get(let key) = operation { .record(data[key]) } else { .count(0) }
      }
      let result = TransactionResult(
        version: LogIndex(index), succeeded: true, elapsedMilliseconds: 0, results: records)
      return .applied(.transaction(result), receipt)
    case .admin(.health):
      return .admin(
        .health(
          HealthReport(node: NodeID(1), groupsWithLeader: 2, groups: 2, isShuttingDown: false)))
    case .admin(.access):
      let caller = shared.withLock { $0.credentials.last ?? "" }
      return .admin(
        .access(AccessReport(epoch: Epoch(1), mode: .off, caller: caller, table: .init())))
    case .admin, .watch, .redis, .read(.history):
      return .failed(Failure(.unimplemented, .none, notStarted: true, "not here"))
    }
  }

  private func apply(_ command: Command) -> CommandResult {
    if let known = results[command.session.sequence] { return known }
    index += 1
    let result: CommandResult = run(command.body, at: LogIndex(index))
    results[command.session.sequence] = result
    return result
  }

  /// Returns `nil` unless all operations are plain mutations.
  private func run(page: Transaction, at version: LogIndex) -> CommandResult? {
    let writes: [CommandBody] = page.then.compactMap {
      guard case .mutate(let key, let mutation, .standard) = $0 else { return nil }
      return .mutate(keyspace: page.keyspace, key: key, mutation)
    }
    guard page.comparisons.isEmpty, !writes.isEmpty, writes.count == page.then.count else {
      return nil
    }
    let results: [OperationResult] = writes.map { .mutated(run($0, at: version)) }
    return .transaction(
      TransactionResult(version: version, succeeded: true, elapsedMilliseconds: 0, results: results)
    )
  }

  private func run(_ body: CommandBody, at version: LogIndex) -> CommandResult {
    let result: CommandResult
    switch body {
    // The creation time follows the kind of a saga's start request.
    case .mutate(.sagas, _, .put(let put))
    where put.value.load(UInt64.self, at: 1) > SystemClock.wallMilliseconds():
      result = .sagaAhead(milliseconds: SystemClock.wallMilliseconds())
    case .mutate(_, let key, .put(let put)):
      let current = data[key]
      let holds =
        switch put.condition {
        case .always: true
        case .ifAbsent: current == nil
        case .ifPresent: current != nil
        case .ifVersion(let wanted): current?.version == wanted
        case .ifValue(let wanted): current?.value == wanted
        }
      if holds {
        data[key] = Record(version: version, value: put.value)
        result = .written(version: version)
      } else {
        result = .conditionFailed(current: current?.version ?? .zero)
      }
    case .mutate(_, let key, .delete):
      result = .deleted(existed: data.removeValue(forKey: key) != nil, version: version)
    case .mutate(_, let key, .add(let add)):
      let sum = (data[key]?.value.text.flatMap { Int64($0) } ?? 0) + add.delta
      guard sum <= add.maximum else { return .outOfBounds(current: sum - add.delta) }
      data[key] = Record(version: version, value: Bytes("\(sum)"))
      result = .added(value: sum, version: version)
    case .mutate(_, let key, .append(let append)):
      let value = (data[key]?.value.array ?? []) + append.suffix.array
      guard value.count <= 1_048_576 else {
        return .valueTooLong(current: UInt32(value.count - append.suffix.count))
      }
      data[key] = Record(version: version, value: Bytes(value))
      result = .appended(length: UInt32(value.count), version: version)
    case .meta(.dropKeyspace(let name)):
      shared.withLock { $0.dropped.append(name) }
      result = .done
    case .transaction(let transaction):
      result =
        shared.withLock { $0.transaction }?(transaction) ?? run(page: transaction, at: version)
        ?? .done
    default: result = .done
    }
    return result
  }
}
