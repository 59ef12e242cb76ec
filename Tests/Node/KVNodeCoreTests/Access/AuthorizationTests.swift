import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import KVSaga
import KVWire
import Testing

@testable import KVAccess
@testable import KVQuorumAndSagaTests

/// Every method and every kind of command, sent by every kind of caller.
@Suite struct AuthorizationTests {
  /// The permission that a request needs. All keys in the samples start with `a/`.
  private enum Need {
    case user, tenant, anyWrite, head, read, write, readAndWrite, monitor, admin, leader
  }

  private static func scan(
    _ keyspace: KeyspaceID = .default, _ from: Bytes, _ to: Bytes?, descending: Bool = false
  ) -> ReadCommand {
    .scan(
      ScanCommand(
        keyspace: keyspace, from: from, to: to, descending: descending, keysOnly: false, limit: 9))
  }

  private static func mutate(_ body: CommandBody, allowance: UInt64? = nil) -> Request {
    var writer = ByteWriter()
    var command = Command(session: .none, body: body)
    command.spaceAllowance = allowance
    command.encode(into: &writer)
    return Request(.mutate(command, encoded: writer.take()), group: GroupID(1))
  }

  static func saga(_ id: Bytes, _ keys: [Bytes]) -> CommandBody {
    let steps = keys.map { SagaOperation(.default, $0, .put(value: "v"), role: .compensatable) }
    let plan = SagaPlan(createdMilliseconds: 1_700_000_000_000, title: "", steps: steps)
    return .mutate(keyspace: .sagas, key: id, .put(value: SagaRequest.start(plan).encoded))
  }

  private static let queue = SagaQueue(.task, .default, "q")

  private static func sagaRequest(_ request: SagaRequest) -> CommandBody {
    .mutate(keyspace: .sagas, key: "s", .put(value: request.encoded))
  }

  private static var operations: [(Need, TransactionOperation)] {
    let own = LeaseID(anchor: "a/l", number: 1)
    let other = LeaseID(anchor: "c/l", number: 1)
    let inside = KeyRange(prefix: "a/")
    let beyond = KeyRange(from: "a/", to: nil)
    return [
      (.read, .get("a/k")), (.admin, .get("c/k")), (.read, .readLease(own)),
      (.read, .range(inside, limit: 1, descending: false, keysOnly: true)),
      (.admin, .range(beyond, limit: 1, descending: false, keysOnly: true)),
      (.readAndWrite, .deleteRange(inside)), (.admin, .deleteRange(beyond)),
      (.readAndWrite, .setLifetime("a/k", .lease(own))),
      (.admin, .setLifetime("a/k", .lease(other))), (.admin, .setLifetime("c/k", .permanent)),
      (.write, .mutate("a/k", .put(value: "1"), .lease(own))),
      (.admin, .mutate("a/k", .put(value: "1"), .lease(other))),
      (.write, .grantLease(anchor: "a/l", milliseconds: 1, member: "")),
      (.admin, .grantLease(anchor: "a", milliseconds: 1, member: "")), (.write, .renewLease(own)),
      (.write, .revokeLease(own)), (.admin, .renewLease(other)), (.admin, .revokeLease(other)),
      (.admin, .readLease(other)),
    ]
  }

  private static var history: [(Need, HistoryRequest)] {
    let inside = KeyRange(prefix: "a/")
    let beyond = KeyRange(from: "a/", to: nil)
    func put(_ key: Bytes, _ reads: Bool) -> RevisionOperation {
      .put(key: key, value: "", lease: 0, returnsPrevious: reads)
    }
    let operations: [(Need, RevisionOperation)] = [
      (.read, .range(RangeQuery(.range(inside)))), (.admin, .range(RangeQuery(.range(beyond)))),
      (.write, put("a/k", false)), (.readAndWrite, put("a/k", true)), (.admin, put("c/k", false)),
      (.write, .delete(.range(inside), returnsPrevious: false)),
      (.readAndWrite, .delete(.key("a/k"), returnsPrevious: true)),
      (.admin, .delete(.range(beyond), returnsPrevious: false)),
      (.read, .transaction([.init(.key("a/k"), .value, .equal)], then: [], otherwise: [])),
    ]
    let others: [(Need, HistoryRequest)] = [
      (.head, .head), (.head, .size), (.read, .changes(inside, from: .init(1), withPrevious: true)),
      (.read, .versions(key: "a/k", through: 1, limit: 1)), (.admin, .compact(1)),
      (.anyWrite, .grant(.init(id: 1, seconds: 1))), (.anyWrite, .renew([1])),
      (.write, .revoke(1, prefixes: ["a/"])), (.admin, .revoke(1, prefixes: ["a/", "a"])),
      (.admin, .revoke(1, prefixes: [])), (.read, .lease(1, prefixes: ["a/"])),
      (.tenant, .lease(1, prefixes: nil)), (.tenant, .leases(after: 0)),
      (.admin, .beginImport(revision: 1)), (.admin, .load([], [])), (.admin, .finishImport),
    ]
    return others + operations.map { ($0, .operation(.transaction([], then: [], otherwise: [$1]))) }
  }

  private static func branches(_ need: Need, _ operation: TransactionOperation)
    -> [(Need, CommandBody)]
  {
    [Transaction(then: [operation]), Transaction(then: [], otherwise: [operation])].map {
      (need, .transaction($0))
    }
  }

  @Test(arguments: [
    ("ann", Grant.Permission.write, true), ("bob", .write, false), ("ann", .read, false),
  ])
  func aClaimNeedsItsOwnUserAndAWriteGrant(user: String, granted: Grant.Permission, isAllowed: Bool)
  {
    var claim = Transaction(then: [])
    claim.idempotencyKey = IdempotencyKey(user: "ann", key: "k", fingerprint: 1, milliseconds: 1)
    let grant = Grant(granted, .default, prefix: "a/")
    let permissions = Permissions(grants: [grant], user: Bytes(user))
    #expect(permissions.permits(Self.mutate(.transaction(claim))) == isAllowed)
  }

  private static func compare(_ key: Bytes) -> ReadCommand {
    .transaction(Transaction(comparisons: [Comparison(key, .equal, .number(1))], then: []))
  }

  /// The node has no such partition, so it replies at once.
  private static func watch(_ keyspace: KeyspaceID, _ range: KeyRange) -> Request.Body {
    let cursors = [WatchRequest.Cursor(PartitionID(9), after: .zero)]
    return .watch(
      WatchRequest(keyspace: keyspace, range: range, cursors: cursors, waitMilliseconds: 0))
  }

  private static var commands: [(Need, CommandBody)] {
    let absent = NodeID(9)
    let member = MemberRecord(node: NodeID(1), directoryID: 0, address: "a:1")
    let mutations: [(Need, KeyMutation)] = [
      (.write, .put(value: "1")), (.write, .delete()),
      (.readAndWrite, .put(value: "1", condition: .ifValue("guess"))),
      (.readAndWrite, .delete(condition: .ifPresent)), (.readAndWrite, .add(delta: 0)),
      (.readAndWrite, .append(suffix: "")),
    ]
    let administrative: [MetaCommand] = [
      .createKeyspace(name: "new", mode: .cp), .dropKeyspace(name: "new"), .addMember(member),
      .removeMember(absent), .replaceMember(absent, directoryID: 1), .drainMember(absent),
      .undrainMember(absent), .preferLeaders([]), .pauseMoves(false), .abortMoves,
      .limitMoves(atOnce: 0, bytesPerSecond: 0), .access(.addRole("new")),
      .createPinnedKeyspace(name: "pinned"),
      .createHistoryKeyspace(name: "history", retentionSeconds: 0),
      .setDefaultLevel(name: "absent", .one), .setReplication(3), .recordBackup,
      .setSloppy(name: "absent", true), .gatherLeaders(absent),
      .gatherLeadersInZone("absent", [LeaderChoice(.meta, absent)]), .setZone(absent, "east"),
    ]
    let internalMeta: [MetaCommand] = [
      .registerMember(member), .abortMove(.meta, number: 1), .deleteMember(absent),
      .move(.meta, voters: [absent], learners: []), .advanceMove(.meta, number: 1, to: .joint),
      .completeMove(.meta, number: 1), .bootstrap(.empty), .unlistHolder(absent, listing: Epoch(1)),
    ]
    var staged = RedisEntry(keyspace: .default)
    staged.stagedParts = 1
    let internalBodies: [CommandBody] = [
      .dropKeyspaceRecords(.default), .expireSessions(createdThroughMilliseconds: 1), .saga("x"),
      .quarantine(StateComparison(group: .meta, index: .zero, replicas: [])),
      .version(.second), .digestState, .backupHold(attempt: 1), .backupRelease(attempt: 1),
      .restore(RestoreEntry(Epoch(1), .lock)), .expireDue, .expire(.default, keys: ["a/k"]),
      .raiseVersions(above: 1), .raiseRevisions(copiedAt: 1), .stage(.abort), .redis(staged),
      .openHistory(.default, HistorySettings(retentionSeconds: 0)), .sweep(records: 4),
      .expireDueWithHistory(mebibytes: 2), .redis(RedisEntry(keyspace: .default)),
      .begin(TransactionPlan(Transaction(then: [.get("a/k")]), partitions: 1) { _ in nil }),
      .twoPhase(
        .init(RunID(coordinator: PartitionID(0), number: .zero), in: .default, .finish(nil))),
    ]
    // Not even an admin may use the idempotency key of another user.
    var foreign = Transaction(then: [.get("a/k")])
    foreign.idempotencyKey = IdempotencyKey(user: "ann", key: "k", fingerprint: 1, milliseconds: 1)
    var all: [(Need, CommandBody)] = [
      (.leader, .transaction(foreign)), (.user, .endSession),
      (.readAndWrite, saga("s", ["a/1", "a/2"])),
      (.admin, saga("t", ["a/1", "c/1"])),
      (.anyWrite, sagaRequest(.command(.abort))), (.admin, sagaRequest(.command(.skip))),
      (.admin, sagaRequest(.outside(OutsideRequest(.claim(milliseconds: 1000), in: queue)))),
      (.admin, .mutate(keyspace: .sagas, key: "s", .delete())),
      (.admin, .mutate(keyspace: .sagaState, key: "a/1", .put(value: "1"))),
    ]
    all += mutations.map { ($0, .mutate(keyspace: .default, key: "a/k", $1)) }
    all += mutations.flatMap { need, mutation in branches(need, .mutate("a/k", mutation, .keep)) }
    all += operations.flatMap(branches)
    all += history.map { ($0, .history(.default, $1)) }
    all += administrative.map { (.admin, .meta($0)) }
    all += (internalMeta.map(CommandBody.meta) + internalBodies).map { (.leader, $0) }
    return all
  }

  private static var samples: [(need: Need, request: Request)] {
    let reads: [(Need, ReadCommand)] = [
      (.read, .get(keyspace: .default, key: "a/k")), (.admin, .get(keyspace: .default, key: "a")),
      (.read, .multiGet(keyspace: .default, keys: ["a/1", "a/2"])),
      (.admin, .multiGet(keyspace: .default, keys: ["a/1", "c/1"])),
      (.read, scan(.default, "a/", "a0")), (.read, scan(.default, "a/", "a/m", descending: true)),
      (.admin, scan(.default, "a/", nil)), (.admin, scan(.default, "", "a0", descending: true)),
      (.user, .get(keyspace: .sagas, key: "absent")), (.admin, scan(.sagas, "a/", "a0")),
      (.admin, .get(keyspace: .sagaState, key: "a/k")),
      (.admin, .get(keyspace: .leases, key: "a/k")), (.admin, scan(.deadlines, "a/", "a0")),
      (.read, compare("a/k")), (.admin, compare("c/k")),
      (.admin, .get(keyspace: .system, key: "a/k")),
    ]
    var bodies: [(Need, Request.Body)] = [
      (.user, .map), (.user, .admin(.access(.caller))), (.admin, .admin(.access(.everyone))),
      (.monitor, .admin(.status)),
      (.monitor, .admin(.health)), (.monitor, .admin(.upgrade(.report))),
      (.admin, .admin(.upgrade(.hold))),
      (.user, .admin(.usage(.load))), (.user, .admin(.usage(.sizes))),
      (.admin, .admin(.upgrade(.release))), (.admin, .admin(.verify)),
      (.admin, .admin(.compact(id: 1))),
      (.admin, .admin(.tasks(TaskPoll(queue, count: 1, wait: .zero)))),
      (.admin, .admin(.repair(RepairCommand(keyspace: .default, after: nil, isDryRun: true)))),
      (.admin, .admin(.backup(BackupRequest(attempt: 1, .read(GroupID(1), .cp, from: nil))))),
      (.tenant, .redis(RedisCall(.pipeline, [["get", "a/k"]]))),
      (.admin, .admin(.restore(.entry(RestoreEntry(Epoch(1), .lock))))),
      (.read, watch(.default, KeyRange(prefix: "a/"))), (.read, watch(.default, .init(key: "a/k"))),
      (.admin, watch(.default, KeyRange(prefix: "a"))), (.admin, watch(.leases, .init(key: "a/k"))),
    ]
    bodies += history.filter(\.1.isReadOnly).map { ($0, .read(.history(.default, $1))) }
    for (need, read) in reads { bodies += [(need, .read(read)), (need, .read(.pending(read)))] }
    bodies.append((.leader, mutate(.expireDueWithHistory(mebibytes: 2), allowance: 1).body))
    return bodies.map { ($0, Request($1, group: GroupID(1))) } + commands.map { ($0, mutate($1)) }
  }

  @Test func theTableHasEveryMethodAndEveryKindOfCommand() {
    #expect(Set(Self.samples.map(\.request.method)) == Set(KVWire.Method.allCases))
    var sampled: Set<UInt8> = []
    for case .mutate(_, let encoded) in Self.samples.map(\.request.body) {
      sampled.insert(encoded[1])
    }
    for kind in UInt8.min...UInt8.max {
      var isKnown = true
      do throws(WireError) {
        _ = try Command(decoding: Bytes([1, kind] + [UInt8](repeating: 0, count: 32)))
      } catch {
        isKnown = error != .unknownValue(what: "command kind", value: UInt64(kind))
      }
      #expect(isKnown == sampled.contains(kind), "kind \(kind)")
    }
  }

  /// A node without TLS serves these calls to anyone until it knows whether authentication is on.
  @Test func onlyCallsWithoutRecordsConcernTheProcessOrTheDirectory() {
    let unchecked = Self.samples.map(\.request).filter { request in
      guard case .admin(let call) = request.body else { return false }
      return [.process, .directory].contains(call.descriptor.target)
    }
    #expect(Set(unchecked.map(\.method)) == [.status, .health, .upgrade, .compact])
  }

  @Test func eachUserMaySendExactlyThePermittedRequests() throws {
    let cluster = try TestCluster.secured()
    let admin = try cluster.admin()
    let read = Grant(.read, .default, prefix: "a/")
    let write = Grant(.write, nil, prefix: "a/")
    try admin.addUser("reader", read)
    try admin.addUser("writer", write)
    try admin.change(.addRole("app"), .grant("app", [Grant(.read, nil, prefix: "a/"), write]))
    try admin.addUser("both", roles: ["app"])
    try admin.addUser("other", Grant(.read, nil, prefix: "b/"), Grant(.write, nil, prefix: "b/"))
    try admin.addUser("watcher", roles: [Role.monitor])
    let reader: Set<Need> = [.head, .tenant, .read]
    let writer: Set<Need> = [.head, .tenant, .anyWrite, .write]
    let both = reader.union(writer).union([.readAndWrite])
    let everything = both.union([.monitor, .admin])
    let callers: [(token: String?, certificate: String?, allowed: Set<Need>)] = [
      ("token-reader", nil, reader), (nil, "reader", reader), ("token-reader", "admin", reader),
      ("token-writer", nil, writer), ("token-both", nil, both),
      ("token-other", nil, [.head, .tenant, .anyWrite]), ("token-watcher", nil, [.monitor, .head]),
      (nil, "admin", everything),
      (nil, "kvnode-7", everything),
    ]
    for (token, certificate, allowed) in callers {
      let client = try TestConnection(cluster, token: token, certificate: certificate)
      for (need, request) in Self.samples {
        let failure = try #require(try client.roundTrip(request), "\(request.body)").refusal
        let isDenied = failure?.code == .permissionDenied && failure?.notStarted == true
        #expect(
          isDenied != (need == .user || allowed.contains(need)),
          "\(token ?? certificate ?? ""): \(request.body)")
      }
    }
  }

  @Test func noRequestIsServedWithoutValidCredentials() throws {
    let cluster = try TestCluster.secured()
    var disabled = TestConnection.record("disabled")
    disabled.isDisabled = true
    let revoked = TestConnection.record("revoked")
    let tokens = [revoked, disabled, TestConnection.record("expired", expires: 1)]
    let admin = try cluster.admin()
    try admin.change(.addUser(User(name: "root", roles: [Role.admin], tokens: tokens)))
    let earlier = try TestConnection(cluster, token: "revoked")
    try admin.change(.revokeToken(user: "root", id: revoked.id))
    let credentials: [(token: String?, certificate: String?, message: String)] = [
      (nil, nil, "authentication required"), ("revoked", nil, "revoked"),
      ("revoked", "admin", "revoked"), ("expired", nil, "expired"), ("disabled", nil, "disabled"),
      (nil, "stranger", "does not exist"), (nil, "kvnode-01", "does not exist"),
    ]
    for (token, certificate, message) in credentials {
      let client = try TestConnection(cluster, token: token, certificate: certificate)
      #expect(client.goaway?.reason == .unauthenticated && client.isClosed)
      #expect(client.goaway?.message.contains(message) == true)
      #expect(!cluster.nodes[0].frames.contains { $0.frame.type == .hello && $0.0 == client.id })
      for (_, request) in Self.samples { #expect(try client.roundTrip(request) == nil) }
    }
    for (stream, sample) in Self.samples.enumerated() {
      #expect(try earlier.roundTrip(sample.request)?.refusal?.code == .unauthenticated)
      let caller = Caller(connection: ConnectionID(77), stream: UInt32(stream))
      try cluster.nodes[0].feed(.request(sample.request, from: caller), cluster.now)
      #expect(cluster.nodes[0].replies.last?.reply.refusal?.code == .unauthenticated)
    }
  }

  @Test func aScanIsPermittedExactlyIfAllItsKeysHaveThePrefix() {
    let letters: [UInt8] = [0, 1, 2, 254, 255]
    let short = [[]] + letters.map { [$0] } + letters.flatMap { a in letters.map { [a, $0] } }
    let keys = (short + short.map { $0 + [0] } + short.map { $0 + [3] }).map { Bytes($0) }
    for prefix in [[], [1], [255], [1, 255], [255, 255], [1, 1], [254]].map({ Bytes($0) }) {
      let permissions = Permissions(grants: [Grant(.read, nil, prefix: prefix)])
      for from in short.map({ Bytes($0) }) {
        for to in short.map({ Bytes($0) }).filter({ $0 > from }) as [Bytes?] + [nil] {
          let inRange = keys.lazy.filter { key in key >= from && to.map { key < $0 } ?? true }
          #expect(
            permissions.permits(Request(.read(Self.scan(.default, from, to))))
              == inRange.allSatisfy { $0.hasPrefix(prefix) },
            "\(prefix): \(from) to \(to ?? "the end")")
        }
      }
    }
  }

  @Test(arguments: [1, 2]) func aSagaRecordNeedsReadPermissionOnAllItsKeys(workers: Int) throws {
    let cluster = try TestCluster.secured(workers: workers)
    let admin = try cluster.admin()
    try admin.addUser("all", Grant(.read, nil))
    try admin.addUser("part", Grant(.read, nil, prefix: "a/"), Grant(.write, nil, prefix: "a/"))
    _ = try admin.roundTrip(cluster.mutation(Self.saga("s", ["a/1", "c/1"])))
    let all = try TestConnection(cluster, token: "token-all")
    let part = try TestConnection(cluster, token: "token-part")
    // Repeating the start under the same ID does not replace the saga.
    let repeated = try part.result(cluster.mutation(Self.saga("s", ["a/1"])))
    if case .sagaRefused? = repeated {} else { Issue.record("the saga's ID was taken over") }
    let get = ReadCommand.get(keyspace: .sagas, key: "s")
    for read in [get, .pending(get), .multiGet(keyspace: .sagas, keys: ["absent", "s"])] {
      #expect(try #require(try all.roundTrip(Request(.read(read)))).refusal == nil)
      #expect(try part.roundTrip(Request(.read(read)))?.refusal?.code == .permissionDenied)
    }
  }

  @Test(arguments: ["tasks/q/submit", "tasks/q/work", "signals/q", "tasks/r/"])
  func eachUseOfAQueueHasItsOwnGrant(prefix: String) {
    let grants = [Grant.Permission.read, .write].map { Grant($0, .default, prefix: Bytes(prefix)) }
    func permits(_ request: SagaRequest) -> Bool {
      Permissions(grants: grants).permits(Self.mutate(Self.sagaRequest(request)))
    }
    func start(undo: String?) -> SagaRequest {
      let task = OutsideStep(queue: "q", undoQueue: undo)
      let step = SagaOperation(task, named: "a", in: .default, role: .pivot)
      return .start(SagaPlan(createdMilliseconds: 1, title: "", steps: [step]))
    }
    let claim = OutsideRequest(.claim(milliseconds: 1000), in: Self.queue)
    let signal = OutsideRequest(.signal(.fail(reason: "")), in: SagaQueue(.signal, .default, "q"))
    let poll = Request(.tasks(TaskPoll(Self.queue, count: 1, wait: .zero)))
    #expect(permits(start(undo: nil)) == (prefix == "tasks/q/submit") && !permits(start(undo: "r")))
    #expect(permits(.outside(claim)) == (prefix == "tasks/q/work"))
    #expect(Permissions(grants: grants).permits(poll) == (prefix == "tasks/q/work"))
    #expect(permits(.outside(signal)) == (prefix == "signals/q"))
  }

  @Test func aReceiptNeedsReadPermissionOnItsFirstKey() throws {
    let cluster = try TestCluster.secured(limits: ReplicaLimits { $0.keptSagas = 0 })
    let admin = try cluster.admin()
    for name in ["a", "c"] { try admin.addUser(name, Grant(.read, nil, prefix: Bytes(name))) }
    _ = try admin.roundTrip(cluster.mutation(Self.saga("s", ["a/1", "c/1"])))
    try cluster.run(milliseconds: 500)
    let get = Request(.read(.get(keyspace: .sagas, key: "s")))
    #expect(try TestConnection(cluster, token: "token-a").roundTrip(get)?.recordCount == 1)
    let refusal = try TestConnection(cluster, token: "token-c").roundTrip(get)?.refusal
    #expect(refusal?.code == .permissionDenied)
  }

  @Test func onlyAnAdminSeesOtherUsers() throws {
    let cluster = try TestCluster.secured()
    let admin = try cluster.admin()
    try admin.change(.addRole("app"), .addRole("unused"))
    try admin.addUser("alice", roles: ["app"])
    let alice = try TestConnection(cluster, token: "token-alice")
    guard case .admin(.access(let own))? = try alice.roundTrip(Request(.access(.caller))),
      case .admin(.access(let all))? = try admin.roundTrip(Request(.access(.everyone))),
      case .map(let view)? = try admin.roundTrip(Request(.map))
    else { throw Refusals.cancelled }
    #expect(own.caller == "alice" && own.mode == .require && own.epoch == view.map.epoch)
    #expect(own.table.users.map(\.name) == ["alice"] && own.table.roles.map(\.name) == ["app"])
    #expect(all.table == cluster.nodes[0].core.map.access)
    #expect(view.map.access.isEmpty)
  }
}
