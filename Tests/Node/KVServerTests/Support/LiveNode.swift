import Foundation
import KVBase
import KVCommand
import KVDriver
import KVLog
import KVLoop
import KVRedisCommands
import KVRocks
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVServer

/// A node with real threads and files, which the test drives without a socket.
final class LiveNode: Sendable {
  let stores: OpenedStores
  private let loop: EventLoop
  private let thread: NamedThread
  private let worker: Worker
  private let isStopped = DispatchSemaphore(value: 0)

  init(_ configuration: ServerConfiguration) throws {
    var configuration = configuration
    let listen = try ListenAddress.find(configuration.listen)
    try Self.awaitStore(configuration.dataDirectory + "/state")
    stores = try OpenedStores(&configuration, log: { _ in })
    skipEarlierExitHandlers()
    loop = try EventLoop()
    let isStopped = isStopped
    worker = try Worker(
      loop: loop, configuration: configuration, stores: stores, jobs: RedisJobRunner(),
      log: { _ in }, onStop: { _ in isStopped.signal() })
    thread = loop.start(name: "kv-loop")
    let worker = worker
    _ = loop.post {
      worker.assumeIsolated { worker in
        do { try worker.start(listen) } catch { Issue.record("the node did not start: \(error)") }
      }
    }
    feed(.accepted(ConnectionID(1), from: "a client"))
    feed(.frame(ConnectionID(1), Frame(type: .hello, stream: 0, payload: Self.hello)))
  }

  /// The payload of a client's HELLO.
  static var hello: Bytes {
    var writer = ByteWriter()
    Hello(
      role: .client, clusterID: 0, creationDigest: 0, node: NodeID(0), directoryID: 0,
      isEmptyNode: false, software: "test"
    ).encode(into: &writer)
    return writer.take()
  }

  /// Waits until the previous node on this directory has closed its store, shortly after it
  /// stopped.
  private static func awaitStore(_ path: String) throws {
    guard FileManager.default.fileExists(atPath: path) else { return }
    #expect(try wait { (try? RocksStore(path: path, options: RocksOptions())) != nil })
  }

  private func feed(_ input: NodeInput) {
    let worker = worker
    _ = loop.post { worker.assumeIsolated { $0.driver.step(input) } }
  }

  func put(_ key: Bytes, _ value: Bytes, condition: Condition = .always) {
    send(.mutate(keyspace: .default, key: key, .put(value: value, condition: condition)))
  }

  /// Sends a command and ignores the reply.
  func send(_ body: CommandBody) {
    let command = Command(session: .none, body: body)
    var writer = ByteWriter()
    command.encode(into: &writer)
    let request = Request(.mutate(command, encoded: writer.take()))
    request.encode(into: &writer)
    feed(.frame(ConnectionID(1), Frame(type: .request, stream: 1, payload: writer.take())))
  }

  /// The cluster map, as the node knows it.
  func map() throws -> ClusterMap { try onLoop { $0.map } }

  private func onLoop<Value: Sendable>(
    _ body: @escaping @Sendable (isolated Worker) throws -> Value
  ) throws -> Value {
    let answer = Locked<Result<Value, any Error>?>(nil)
    let worker = worker
    _ = loop.post {
      let result = Result { try worker.assumeIsolated(body) }
      answer.withLock { $0 = result }
    }
    // The wait is bounded, because a stopped node never responds.
    _ = try Self.wait { answer.withLock { $0 != nil } }
    return try #require(answer.withLock { $0 }).get()
  }

  func value(of key: Bytes, in group: GroupID = GroupID(1)) throws -> Bytes? {
    let result = try stores.machines.value.read(
      group, .get(keyspace: .default, key: key), tier: .all)
    guard case .record(let record)? = result else { return nil }
    return record?.value
  }

  /// Returns whether the key can be read without disk access. Only the event loop may ask that.
  func isInMemory(_ key: Bytes, of group: GroupID) throws -> Bool {
    try onLoop { [stores] _ in
      try stores.machines.value.read(group, .get(keyspace: .default, key: key), tier: .memory)
        != nil
    }
  }

  var writtenBytes: Int { stores.log.statistics.bytesWritten }
  var retainedBytes: Int { stores.log.statistics.retainedBytes }

  /// Blocks the threads of a pool until `body` returns or throws.
  func holding(
    _ pool: @escaping @Sendable (FileThreads) -> ThreadPool, threads: Int,
    _ body: () throws -> Void
  ) throws {
    let held = DispatchSemaphore(value: 0)
    let gate = DispatchSemaphore(value: 0)
    defer { for _ in 0..<threads { gate.signal() } }
    let worker = worker
    _ = loop.post {
      worker.assumeIsolated { worker in
        for _ in 0..<threads {
          pool(worker.io.threads).run {
            held.signal()
            gate.wait()
          }
        }
      }
    }
    for _ in 0..<threads {
      try #require(held.wait(timeout: .now() + .seconds(60)) == .success)
    }
    try body()
  }

  /// Stops the node as after a fatal error, without waiting for pending work.
  func stop() { stop("killed") }

  /// Stops the node gracefully, which flushes the applied state.
  func shutDown() { stop(nil) }

  private func stop(_ problem: String?) {
    let worker = worker
    _ = loop.post { worker.assumeIsolated { $0.stop(problem) } }
    isStopped.wait()
    thread.join()
  }

  /// Polls the condition for at least 5 s.
  static func wait(until isTrue: () throws -> Bool) throws -> Bool {
    try Polling(times: 5_000, every: .milliseconds(1)).block(until: isTrue)
  }
}

extension Server {
  convenience init(
    _ configuration: ServerConfiguration, log: @escaping @Sendable (String) -> Void,
    onStop: @escaping @Sendable (String?) -> Void
  ) throws {
    try self.init(configuration, jobs: RedisJobRunner(), log: log, onStop: onStop)
    skipEarlierExitHandlers()
  }
}

/// A node closes its store shortly after it has stopped. RocksDB's static destructors can abort the
/// process during that time, so the tests exit without them, as `kvnode` does.
private func skipEarlierExitHandlers() {
  unsafe on_exit(
    { status, _ in
      fflush(nil)
      _exit(status)
    }, nil)
}
