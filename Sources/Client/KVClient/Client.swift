package import KVBase
package import KVClientCore
package import KVLoop

/// A client for a kvstore cluster. A client keeps one connection per node, runs many calls
/// concurrently, and is safe to use from any task.
///
///     let client = try Client(endpoints: ["127.0.0.1:7401", "127.0.0.1:7402"])
///     try await client.put("greeting", "hello")
///     let value = try await client.get("greeting")
///
/// The client discovers the nodes and the partition leaders, and retries requests when that is
/// safe. A write takes effect at most once, even if the client sends it several times.
///
/// ## Errors
///
/// A failed call throws a `KVError`. Check `KVError.outcome` before you repeat a write. `rejected`
/// means that the write had no effect. `unknown` means that the write may have taken effect or may
/// still do so. Reads are always safe to repeat.
///
/// Every call that contacts the cluster can throw these common errors:
///
/// - `invalidArgument`: an argument is invalid, such as an empty key or a timeout of zero, or the
///   endpoints belong to different clusters.
/// - `notFound`: the call accesses a keyspace that does not exist.
/// - `unavailable`: no node, leader or quorum could serve the call, a connection was lost, or the
///   cluster refused the client's session.
/// - `resourceExhausted`: the client or the cluster is overloaded, or the user has exceeded a rate
///   limit (see `KVError.retryAfter`).
/// - `permissionDenied`: the credentials are missing or invalid, or the user lacks a permission.
/// - `deadlineExceeded`: a request got no response within `Options.timeout`, or too few replicas
///   acknowledged an ap write. The outcome is `unknown`.
/// - `cancelled`: the task was cancelled or the client was closed. A task that is already
///   cancelled sends nothing, and the outcome is `rejected`.
/// - `internal`: a node failed internally or violated the protocol.
public final class Client: Sendable {
  package let loop: EventLoop
  let front: ClientFront
  /// The number of calls that wait for the end of a saga.
  let awaitedSagas = Locked<Int>(0)
  let sagaPlacement = Locked(SagaPlacement())
  let taskOffers = TaskOffers()

  /// Creates a client. No connection is opened until the first call, which checks that the
  /// endpoints belong to one cluster.
  ///
  /// - Parameter endpoints: 1 to 64 addresses from which the client discovers the cluster, each as
  ///   `host:port` or `id=host:port`. The form with a node ID overrides that node's address in the
  ///   cluster map.
  /// - Throws: A `KVError` with outcome `rejected`. The kind is `invalidArgument` if an endpoint is
  ///   malformed or the number of endpoints is out of range, and `resourceExhausted` if the
  ///   client's event loop cannot be started.
  public convenience init(endpoints: [String]) throws(KVError) {
    try self.init(endpoints: endpoints, loop: nil, seed: nil)
  }

  /// Creates a client that uses TLS, credentials or both.
  ///
  /// - Parameters:
  ///   - endpoints: The addresses from which the client discovers the cluster, as for
  ///     `init(endpoints:)`.
  ///   - security: The TLS settings and credentials.
  /// - Throws: The same errors as `init(endpoints:)`.
  public convenience init(endpoints: [String], security: Security) throws(KVError) {
    try self.init(endpoints: endpoints, security: security, loop: nil, seed: nil)
  }

  /// Creates a client that runs on `loop`. If `loop` is `nil`, the client uses the event loop that
  /// all clients of the process share. If `seed` is `nil`, a random seed is used.
  package init(
    endpoints: [String], security: Security = Security(), loop: EventLoop?, seed: UInt64?,
    preferredNode: NodeID? = nil
  ) throws(KVError) {
    var settings = try Self.settings(endpoints)
    settings.preferredNode = preferredNode
    if let loop { self.loop = loop } else { self.loop = try SharedLoop.get() }
    var generator = SystemRandomNumberGenerator()
    front = ClientFront(
      loop: self.loop, settings: settings, security: security, seed: seed ?? generator.next())
  }

  deinit {
    let front = self.front
    _ = loop.post { front.close() }
  }

  /// Parses `endpoints` and returns the settings for a `ClientCore`.
  package static func settings(_ endpoints: [String]) throws(KVError) -> ClientSettings {
    var parsed: [Endpoint] = []
    for text in endpoints {
      do {
        parsed.append(try Endpoint(validating: text))
      } catch {
        throw KVError(.rejected, .invalidArgument, "invalid endpoint '\(text)': it \(error)")
      }
    }
    guard !parsed.isEmpty, parsed.count <= ClientLimits.endpoints else {
      throw KVError(
        .rejected, .invalidArgument,
        "invalid number of endpoints (\(parsed.count)): expected 1 to \(ClientLimits.endpoints)"
      )
    }
    var settings = ClientSettings(endpoints: parsed)
    settings.software = "kvclient"
    return settings
  }

  /// Closes the client. Calls in progress and all later calls fail with `cancelled`.
  ///
  /// Before closing its connections, the client ends its client sessions (the state that partitions
  /// keep to deduplicate retries). A partition that cannot be reached within 0.5 s keeps the
  /// session until it needs the space for other clients.
  public func close() async {
    let front = self.front
    await withCheckedContinuation { continuation in
      let posted = loop.post {
        front.close { continuation.resume() }
      }
      if !posted { continuation.resume() }
    }
  }

  /// Runs one `ClientCore` call and returns its outcome. The public methods are typed wrappers
  /// around this method.
  package func perform(_ operation: ClientOperation, _ options: CallOptions) async -> Outcome {
    guard !Task.isCancelled else { return ClientFront.refusal("the call was cancelled") }
    let id = front.nextID()
    return await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let front = self.front
        let posted = loop.post {
          front.begin(id, operation, options) { continuation.resume(returning: $0) }
        }
        if !posted {
          continuation.resume(returning: ClientFront.overloaded)
        } else if Task.isCancelled {
          // The `onCancel` handler may have run before the call started, so cancel again.
          _ = loop.post { front.cancel(id) }
        }
      }
    } onCancel: {
      let front = self.front
      _ = loop.post { front.cancel(id) }
    }
  }
}

/// The event loop that all clients of a process share. It runs until the process exits.
enum SharedLoop {
  private static let shared = Locked<EventLoop?>(nil)

  static func get() throws(KVError) -> EventLoop {
    let result = shared.withLock { existing -> Result<EventLoop, LoopError> in
      if let existing { return .success(existing) }
      do throws(LoopError) {
        let loop = try EventLoop()
        _ = loop.start(name: "kvclient")
        existing = loop
        return .success(loop)
      } catch {
        return .failure(error)
      }
    }
    switch result {
    case .success(let loop): return loop
    case .failure(let error):
      throw KVError(
        .rejected, .resourceExhausted,
        "cannot start the client's event loop: \(error.description)")
    }
  }
}
