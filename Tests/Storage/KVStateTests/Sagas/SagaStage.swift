import Foundation
import KVBase
import KVCommand
import KVSaga
import KVState
import TestSupport
import Testing

/// A group that coordinates the sagas and owns all of their keys.
let sagaGroup = GroupID(4)

/// Plays the role of a leader, and turns the messages that it receives into log entries.
struct SagaStage<F: StoreFixture> {
  let fixture: F
  var machines: StateMachines<F.Store>
  var log = StateTestLog(sagaGroup)
  var waiting: [CommandBody] = []
  /// The contents of the ap keyspaces that the examples use.
  var carts: [Bytes: Bytes] = ["cart/al": "tea"]
  /// The current run of each unfinished saga.
  private var runs: [SagaID: LogIndex] = [:]
  private var lastVersion: UInt64 = 0
  /// The updates of the last entry.
  var updates: SagaUpdates?

  init(_ fixture: F) throws {
    self.fixture = fixture
    machines = StateMachines(store: fixture.store)
    try machines.createGroup(sagaGroup, meta: nil)
  }

  @discardableResult
  mutating func apply(_ body: CommandBody) throws -> CommandResult {
    log.append(body)
    return try applyLast()
  }

  private mutating func applyLast() throws -> CommandResult {
    let result = try machines.apply([log.request(after: log.lastIndex.previous)])[0]
    updates = result.sagas
    // Drop the applied entries, because every request would otherwise iterate over them.
    log.entries.removeFirst(log.entries.count - 1)
    for answer in result.sagas?.responses ?? [] {
      waiting.append(.saga(SagaEntry.answer(answer).encoded))
    }
    for record in result.sagas?.records ?? [] {
      runs[record.id] = record.outcome == nil ? record.run.index : nil
      let watermark = SagaWatermark(live: Array(runs.values), applied: log.lastIndex)
      for message in record.messages {
        let answer = write(message).map { SagaEntry.answer($0) }
        waiting.append(.saga((answer ?? .message(message, watermark)).encoded))
      }
    }
    return result.results[0]
  }

  /// Returns the response of an ap replica, or `nil` if the message belongs in the log.
  private mutating func write(_ message: SagaMessage) -> SagaResponse? {
    let body: SagaResponse.Body
    switch message.body {
    case .version:
      lastVersion += 1
      body = .version(
        Version(time: HybridTime(lastVersion), replica: ReplicaID(node: NodeID(1))))
    case .write(let version, let attempt):
      if case .put(let put) = message.operation.mutation {
        carts[message.operation.key] = put.value
      } else {
        carts[message.operation.key] = nil
      }
      body = .step(
        attempt: attempt, .applied(.written(version: LogIndex(version.time.rawValue))))
    default: return nil
    }
    return SagaResponse(message.run, message.saga, number: message.number, body)
  }

  /// Applies the next entry. Returns false if there is none.
  mutating func step() throws -> Bool {
    guard !waiting.isEmpty else { return false }
    try apply(waiting.removeFirst())
    return true
  }

  /// Discards all in-memory state, as if another replica had become leader.
  mutating func restart() throws {
    machines = StateMachines(store: fixture.store)
    _ = try #require(
      try machines.open(sagaGroup, generation: firstGeneration))
    waiting = []
    log.term = Term(log.term.rawValue + 1)
    log.append(.noop)
    _ = try applyLast()
  }

  func value(_ key: Bytes, isPending: Bool = false) throws -> String? {
    let get = ReadCommand.get(keyspace: .default, key: key)
    let read = try machines.read(
      sagaGroup, isPending ? .pending(get) : get, tier: .all)
    guard case .record(let record)? = read else { return nil }
    return record?.value.text
  }
}

/// Saga definitions as users write them, and the commands that they become.
enum SagaExample {
  static func definition(_ file: String) throws -> SagaDefinition {
    let path = Repository.url(of: "examples/sagas/\(file)")
    return try SagaDefinition(parsing: Array(Data(contentsOf: path)))
  }

  static func start(_ file: String, _ inputs: [String: String]) throws -> CommandBody {
    try start(definition(file), inputs)
  }

  static func start(
    _ definition: SagaDefinition, _ inputs: [String: String], createdMilliseconds: UInt64 = 900
  ) throws -> CommandBody {
    let plan = try definition.plan(inputs: inputs, createdMilliseconds: createdMilliseconds) {
      KeyspaceDescriptor(id: .default, name: $0, mode: $0 == "carts" ? .ap : .cp)
    }
    return .mutate(
      keyspace: .sagas, key: "one", .put(value: SagaRequest.start(plan).encoded))
  }

  static func put(_ key: Bytes, _ value: Bytes) -> CommandBody {
    .mutate(keyspace: .default, key: key, .put(value: value))
  }

  static let order = ["id": "7", "customer": "al", "item": "tea", "price": "30"]
}
