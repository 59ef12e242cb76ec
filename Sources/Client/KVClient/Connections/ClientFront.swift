internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVLoop
internal import KVWire
internal import Synchronization

/// Bridges Swift tasks to the `ClientDriver` on the event loop by storing the callback of each
/// call. All methods except `init` and `nextID` must be called on the event loop's thread.
final class ClientFront: @unchecked Sendable {
  private let lastID = Atomic<UInt64>(0)
  private let loop: EventLoop
  private let settings: ClientSettings
  private let security: Client.Security
  private let seed: UInt64
  private var driver: ClientDriver?
  private var isClosed = false
  private var waiting: [UInt64: (Outcome) -> Void] = [:]
  private var polls: SharedPolls = SharedPolls()

  init(loop: EventLoop, settings: ClientSettings, security: Client.Security, seed: UInt64) {
    self.loop = loop
    self.settings = settings
    self.security = security
    self.seed = seed
  }

  func nextID() -> UInt64 { lastID.add(1, ordering: .relaxed).newValue }

  func begin(
    _ id: UInt64, _ operation: ClientOperation, _ options: CallOptions,
    _ done: @escaping (Outcome) -> Void
  ) {
    guard !isClosed else { return done(Self.refusal("the client was closed")) }
    if let key = SharedPolls.Key(operation, options) {
      guard polls.add(id, for: key, done) else { return }
    } else {
      waiting[id] = done
    }
    let driver = self.driver ?? makeDriver()
    driver.call(CallID(id), operation, options: options)
  }

  private func makeDriver() -> ClientDriver {
    // `close` breaks this cycle. A weak reference would slow down every retain of this object.
    let made = ClientDriver(loop: loop, settings: settings, security: security, seed: seed) {
      id, outcome in
      if let done = self.waiting.removeValue(forKey: id.rawValue) { return done(outcome) }
      for done in self.polls.finish(id.rawValue) { done(outcome) }
    }
    driver = made
    return made
  }

  /// Returns `nil` unless the client already knows all of the keyspaces.
  func known(_ names: [String]) -> SagaKeyspaces? {
    guard let driver, let partitions = driver.map?.map.partitions else { return nil }
    let keyspaces = names.compactMap(driver.keyspace(named:))
    return keyspaces.count == names.count ? SagaKeyspaces(keyspaces, partitions: partitions) : nil
  }

  func cancel(_ id: UInt64) {
    if waiting[id] != nil { driver?.cancel(CallID(id)) }
    guard let (done, unused) = polls.remove(id) else { return }
    if let unused { driver?.cancel(CallID(unused)) }
    done(Self.refusal("the call was cancelled"))
  }

  /// Closes the driver and then calls `done`. A repeated call runs `done` at once.
  func close(_ done: @escaping () -> Void = {}) {
    isClosed = true
    guard let driver else { return done() }
    self.driver = nil
    // The callback captures `driver` to keep it alive until it has finished closing.
    driver.close {
      _ = driver; done()
    }
  }

  static let overloaded = Outcome.rejected(
    Failure(
      .resourceExhausted, .overloaded, notStarted: true,
      "client overloaded: too many calls are queued for its event loop; retry later"))

  static func refusal(_ message: String) -> Outcome {
    .rejected(Failure(.cancelled, .none, notStarted: true, message))
  }
}
