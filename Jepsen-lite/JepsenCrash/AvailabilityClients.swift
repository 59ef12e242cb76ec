internal import JepsenSupport
internal import KVBase
internal import KVClient
internal import KVLoop

/// Background clients that check that one node stays available. One client keeps its connection
/// open, and a second task repeatedly connects with new clients.
final class AvailabilityClients {
  /// Latencies in nanoseconds and failures, collected during one phase of a scenario.
  struct Results: Sendable {
    let startedAt = SystemClock.instant()
    var established: [UInt64] = []
    var fresh: [UInt64] = []
    var failures: [String] = []
  }

  private final class State: Sendable {
    let isOver = StopFlag()
    let lap = Locked(Results())
  }

  private let endpoint: String
  private let keys: [String]
  private let state = State()
  private var tasks: [Task<Void, Never>] = []

  init(endpoint: String, keys: [String]) {
    self.endpoint = endpoint
    self.keys = keys
  }

  func start() throws {
    let established = try Client(endpoints: [endpoint])
    repeatForEachKey(pause: .milliseconds(10)) { [state] key in
      await Self.serve(established, key, state, isFresh: false)
    }
    repeatForEachKey(pause: .milliseconds(100)) { [state, endpoint] key in
      guard let fresh = try? Client(endpoints: [endpoint]) else { return }
      await Self.serve(fresh, key, state, isFresh: true)
      await fresh.close()
    }
  }

  private func repeatForEachKey(pause: Duration, _ body: @escaping @Sendable (String) async -> Void)
  {
    let task = Task.detached { [state, keys] in
      var turn = 0
      while !state.isOver.isSet {
        await body(keys[turn % keys.count])
        turn += 1
        try? await Task.sleep(for: pause)
      }
    }
    tasks.append(task)
  }

  private static func serve(
    _ client: Client, _ key: String, _ state: State, isFresh: Bool
  ) async {
    let began = SystemClock.instant()
    do {
      let options = Options(timeout: .seconds(3))
      try await client.put(key, "served", options: options)
      _ = try await client.get(key, options: options)
      let elapsed = (SystemClock.instant() - began).nanoseconds
      state.lap.withLock { isFresh ? $0.fresh.append(elapsed) : $0.established.append(elapsed) }
    } catch {
      state.lap.withLock {
        // A client that was turned away in the previous phase may give up only in this one.
        if isFresh, began < $0.startedAt, error.message.contains("client limit reached") { return }
        $0.failures.append("\(isFresh ? "a new" : "the established") client: \(error.message)")
      }
    }
  }

  /// Returns the results collected since the previous call, and resets them.
  func takeResults() async -> Results {
    state.lap.withLock { lap in
      let done = lap
      lap = Results()
      return done
    }
  }

  func stop() async {
    state.isOver.set()
    for task in tasks { await task.value }
    tasks = []
  }
}

extension CrashReport {
  /// Adds one phase's latencies to the report, and records a violation if clients were not served.
  ///
  /// - Parameter servesNew: If true, new clients must be served as well as the connected client.
  mutating func add(
    _ lap: AvailabilityClients.Results, _ phase: String, servesNew: Bool, fewest: Int = 10
  ) {
    times("put and get, connected", "\(phase)_established", lap.established)
    times("put and get, new client", "\(phase)_new_client", lap.fresh)
    if lap.established.count < fewest * 10 || (servesNew && lap.fresh.count < fewest) {
      tooSlow(
        "\(phase): too few requests served: \(lap.established.count) on an established "
          + "connection, \(lap.fresh.count) from new clients")
    }
    let failures = lap.failures.filter { servesNew || $0.contains("the established") }
    if !failures.isEmpty {
      tooSlow("\(phase): \(failures.count) client requests failed; first error: \(failures[0])")
    }
  }
}
