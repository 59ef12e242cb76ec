import KVBase
import KVCommand
import KVRaft
import KVSaga
import KVState
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVLink
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Three nodes that can hold back the messages of transactions. The keys `a` and `b` start at 1 and
/// have different leaders. The partition of `a` coordinates.
final class TwoPhaseCluster {
  enum Kind { case prepare, finish, inquiry, response }

  let cluster: TestCluster
  let a: Bytes
  let b: Bytes
  let participant: Int
  private(set) var coordinator: Int
  var holds: [Kind] = []
  /// Selects further messages to hold back, also those of sagas and atomic reads.
  var alsoHolds: (LeaderEnvelope) throws -> Bool = { _ in false }
  var held: [LeaderEnvelope] = []
  private(set) var delivered: [LeaderEnvelope] = []
  /// The node that exchanges nothing but the messages of transactions.
  var isolated: Int?

  init(partitions: Int = 2, adjust: (inout NodeConfiguration) -> Void = { _ in }) throws {
    let cluster = try TestCluster(partitions: partitions, adjust: adjust)
    try cluster.run(milliseconds: 2_000)
    self.cluster = cluster
    a = try cluster.key(in: GroupID(1))
    b = try cluster.key(in: GroupID(2))
    coordinator = try #require(cluster.leader(of: GroupID(1)))
    participant = try #require(cluster.leader(of: GroupID(2)))
    try #require(coordinator != participant)
    for key in [a, b] { try cluster.store(key, "1") }
    cluster.loses = { [unowned self] from, to, frame in
      do { return try intercepts(frame, from: from, to: to) } catch { Issue.record(error) }
      return false
    }
  }

  private func intercepts(_ frame: Frame, from: Int, to: Int) throws -> Bool {
    // The parts of a large payload always pass.
    guard frame.type == .peer, frame.stream == 0 else { return false }
    var reader = ByteReader(frame.payload)
    var envelope: PeerEnvelope?
    var all: [PeerPayload] = []
    while !reader.isAtEnd { all.append(try PeerPayload(from: &reader, after: &envelope)) }
    let passing = try all.filter { payload in
      if case .saga(let post) = payload {
        let isOfRun = post.kind == .transaction
        let isHeld = try alsoHolds(post) || isOfRun && holds.contains(Self.kind(of: post))
        if isHeld { held.append(post) } else if isOfRun { delivered.append(post) }
        return !isHeld
      }
      // Messages between the two partitions use the network only while their leaders differ.
      if case .group(let message) = payload, case .raft(.voteRequest) = message.body,
        message.group == GroupID(1), from == participant
      {
        return false
      }
      return from != isolated && to != isolated
    }
    guard passing.count < all.count else { return false }
    for payload in passing { try cluster.feed(payload) }
    return true
  }

  static func kind(of post: LeaderEnvelope) throws -> Kind {
    switch try TwoPhaseMessage(decoding: post.entry).step {
    case .prepare: .prepare
    case .finish: .finish
    case .inquiry: .inquiry
    default: .response
    }
  }

  func deliver(_ posts: [LeaderEnvelope]) throws {
    for post in posts {
      try cluster.feed(.saga(post))
      try cluster.deliver()
    }
  }

  /// Delivers the held messages, and leaves time for one repetition of lost ones.
  func release() throws {
    holds = []
    alsoHolds = { _ in false }
    try deliver(exchange(&held, with: []))
    try cluster.run(milliseconds: 600)
  }

  /// Pauses the coordinator's leader, which therefore does not learn of its successor.
  func replaceCoordinator() throws {
    isolated = coordinator
    cluster.isDown[coordinator] = true
    coordinator = 3 - coordinator - participant
    for _ in 0..<50 where cluster.leader(of: a, seenBy: participant) != coordinator {
      try cluster.run(milliseconds: 100)
    }
    try #require(cluster.leader(of: a, seenBy: participant) == coordinator)
    held = []
  }

  var addition: Transaction {
    Transaction(then: [a, b].map { .mutate($0, .add(delta: 1), .standard) })
  }

  /// Sends a request, by default to the participant. The result looks for the reply.
  @discardableResult func send(_ request: Request, to node: Int? = nil) throws -> () -> Reply? {
    let at = node ?? participant
    let streams = try cluster.send([request], at: at)
    try cluster.deliver()
    return { [cluster] in cluster.replies(streams, at: at).first }
  }

  @discardableResult
  func begin(_ transaction: Transaction? = nil, sequence: UInt64? = nil, holding kinds: Kind...)
    throws -> () -> Reply?
  {
    holds = kinds
    let request = cluster.mutation(.transaction(transaction ?? addition), sequence: sequence)
    return try send(request, to: coordinator)
  }

  /// The values of both keys on their leaders. A star marks a partition with a run or a part.
  func stored() throws -> String {
    try [(a, coordinator), (b, participant)].map { key, node in
      let machines = cluster.nodes[node].machines
      let group = cluster.group(of: key)
      let table = try #require(machines.transactions(of: group))
      let read = try #require(try machines.readInMemory(group, .get(keyspace: .default, key: key)))
      return Self.describe(read.result) + (table.parts.isEmpty && table.runs.isEmpty ? "" : "*")
    }.joined(separator: " ")
  }

  private static func describe(_ result: ReadResult) -> String {
    switch result {
    case .record(let record): record?.value.text ?? "absent"
    case .records(let records): records.compactMap { $0?.value.text }.joined()
    case .page(let records, _): records.compactMap(\.record.value.text).joined()
    default: "\(result)"
    }
  }

  /// The values that were read, or "retry" for an error after which every client repeats.
  static func describe(_ reply: Reply?) -> String {
    guard let reply else { return "waiting" }
    if case .read(let result, _) = reply { return describe(result) }
    if let failure = reply.refusal {
      return failure.notStarted && failure.reason == .overloaded ? "retry" : failure.message
    }
    let results = reply.transactionResult?.results ?? []
    return results.compactMap { if case .record(let found) = $0 { found?.value.text } else { nil } }
      .joined(separator: " ")
  }

  var scan: Request {
    let all = ScanCommand(
      keyspace: .default, from: "", to: nil, descending: false, keysOnly: false, limit: 9)
    return Request(.read(.scan(all)), group: GroupID(2))
  }
}
