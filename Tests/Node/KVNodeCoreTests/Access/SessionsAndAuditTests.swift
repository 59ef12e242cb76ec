import KVBase
import KVCommand
import KVNodeContract
import KVWire
import Testing

@testable import KVAccess
@testable import KVQuorumAndSagaTests

/// Client sessions of authenticated users, rate limits and audit records.
@Suite struct SessionsAndAuditTests {
  private let cluster: TestCluster
  private let admin: TestConnection
  private let alice: TestConnection

  init() throws {
    cluster = try TestCluster.secured()
    admin = try cluster.admin()
    try admin.addUser("alice", Grant(.read, nil, prefix: "a"), Grant(.write, nil, prefix: "a"))
    alice = try TestConnection(cluster, token: "token-alice")
  }

  private var audits: [String] {
    cluster.nodes[0].audits.map { "\($0.user) \($0.action) [\($0.target)] \($0.outcome)" }
  }

  private func sum(_ result: CommandResult?) -> Int64? {
    if case .added(let value, _)? = result { value } else { nil }
  }

  @Test func aSessionBelongsToItsCredential() throws {
    let add = cluster.mutation(.mutate(keyspace: .default, key: "a", .add(delta: 1)))
    var end = cluster.mutation(.endSession, sequence: 0)
    end.group = GroupID(1)
    #expect(sum(try alice.result(add)) == 1)
    #expect(sum(try admin.result(add)) == 2)
    #expect(try admin.result(end) == .done)
    // The session outlives the connection, a change of the table and the other user's request.
    try admin.change(.addRole("team"))
    #expect(sum(try TestConnection(cluster, token: "token-alice").result(add)) == 1)
    #expect(try alice.result(end) == .done)
    #expect(try alice.result(add)?.conclusion == .sessionRefused)
  }

  @Test func aClientWithAFastClockRenewsItsID() throws {
    func put(created: UInt64) throws -> Reply? {
      let client = ClientID(createdMilliseconds: created, random: 7)
      let command = Command(
        session: SessionStamp(client: client, sequence: 1, lowestUnacknowledged: 1),
        body: .mutate(keyspace: .default, key: "a", .put(value: "v")))
      var writer = ByteWriter()
      command.encode(into: &writer)
      return try alice.roundTrip(Request(.mutate(command, encoded: writer.take())))
    }
    let failure = try #require(try put(created: cluster.now.wallMilliseconds + 60_000)?.refusal)
    #expect(failure.reason == .createdAhead)
    if case .applied(.written, _)? = try put(created: failure.renewAt) { return }
    Issue.record("the renewed ID was refused")
  }

  /// Nodes of different releases must compute the same ID for a retry.
  @Test func theBoundClientIDHasAFixedPreimage() {
    let policy = AccessPolicy(AccessTable(), .off)
    let cases: [(Credential, String)] = [
      (.token(hash: "h"), "0168"),
      (.certificate(.init(commonName: "u", issuedMilliseconds: 7)), "0275"),
    ]
    for (credential, suffix) in cases {
      var client = ClientAccess(credential, remote: "", policy, now: cluster.now)
      var hashed: [String] = []
      for var request in [cluster.put("a", "v"), cluster.put("a", "w")] {
        client.bindSession(of: &request) {
          hashed.append($0.hexadecimal)
          return TestConnection.hash($0)
        }
      }
      #expect(hashed == ["0000000000000001" + "0000000000000007" + suffix])
    }
  }

  @Test func aRateLimitCoversAllConnectionsOfItsUser() throws {
    try admin.change(.limitRate(user: "alice", 10))
    let second = try TestConnection(cluster, certificate: "alice")
    for _ in 0..<10 { #expect(try alice.roundTrip(cluster.get("a"))?.refusal == nil) }
    let failure = try #require(try second.roundTrip(cluster.put("a", "v"))?.refusal)
    #expect(failure.code == .resourceExhausted && failure.reason == .rateLimited)
    #expect(failure.notStarted && failure.retryAfter == .milliseconds(101))
    var end = cluster.mutation(.endSession, sequence: 0)
    end.group = GroupID(1)
    for request in [Request(.map), end] { #expect(try alice.roundTrip(request)?.refusal == nil) }
    #expect(try admin.roundTrip(cluster.get("a"))?.refusal == nil)
    try cluster.run(milliseconds: 100)
    #expect(try alice.roundTrip(cluster.get("a"))?.refusal == nil)
    #expect(try alice.roundTrip(cluster.get("a"))?.refusal?.reason == .rateLimited)
  }

  @Test func actionsAndRefusalsAreRecordedWithoutSecrets() throws {
    let create = CommandBody.meta(.createKeyspace(name: "carts", mode: .cp))
    for client in [admin, admin, alice] { _ = try client.roundTrip(cluster.mutation(create)) }
    for key in ["a-secret", "secret"] as [Bytes] {
      _ = try alice.roundTrip(cluster.put(key, "secret"))
    }
    try admin.change(.grant("alice", [Grant(.read, .default, prefix: "secret")]))
    _ = try TestConnection(cluster, token: "secret")
    for action in [BackupRequest.Action.open, .renew, .close] {
      _ = try admin.roundTrip(Request(.backup(BackupRequest(attempt: 255, action))))
    }
    _ = try admin.roundTrip(Request(.status))
    #expect(
      audits.dropFirst() == [
        "admin keyspace_create [carts] succeeded", "admin keyspace_create [carts] failed",
        "alice keyspace_create [carts] denied", "alice put [default] denied",
        "admin grant [alice: read default (prefix)] succeeded", " connect [] unauthenticated",
        "admin backup [00000000000000ff] succeeded",
      ])
    #expect(cluster.nodes[0].audits.allSatisfy { $0.remote == "10.0.0.9:1" })
    let text = "\(cluster.nodes[0].audits)"
    #expect(!text.contains("secret") && !text.contains("token-alice"))
  }

  @Test func refusalsBeyondTheLimitAreCounted() throws {
    cluster.nodes[0].audits = []
    for _ in 0..<AuditLimits.refusalsPerSecond + 5 { _ = try TestConnection(cluster) }
    _ = try alice.roundTrip(cluster.get("b"))
    try cluster.run(milliseconds: 1_000)
    #expect(audits.count == AuditLimits.refusalsPerSecond + 2)
    #expect(audits.suffix(2) == ["alice get [default] denied", " suppressed [] unauthenticated"])
    #expect(cluster.nodes[0].audits.last?.reason.hasPrefix("5 further") == true)
  }

  @Test func anActionWithoutAReplyIsRecordedAsUnknown() throws {
    var trail = AuditTrail()
    var outputs = NodeOutputs()
    let summary = RequestSummary.of(cluster.mutation(.meta(.dropKeyspace(name: "x"))), .empty)
    let action = AuditTrail.Action(summary: summary, user: "admin", remote: "")
    let caller = Caller(connection: ConnectionID(1), stream: 1)
    let redirect = Reply.failed(Failure(.unavailable, .notLeader, notStarted: true, ""))
    for reply in [redirect, nil] {
      trail.started(action, by: caller, reply: reply, now: .zero, &outputs)
    }
    trail.tick(now: .zero + AuditLimits.replyTimeout, &outputs)
    #expect(outputs.audits.map(\.outcome) == [.unknown])
  }
}
