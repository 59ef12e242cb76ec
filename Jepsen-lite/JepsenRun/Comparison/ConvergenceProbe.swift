internal import JepsenCluster
internal import JepsenHistory
internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVWire

/// Measures how long replicas take to converge after a fault ends, while the load continues.
///
/// Until the last fault ends, a client at each node repeatedly writes marker records, each under a
/// new key. The probe then polls each node until it has all markers that were acknowledged during a
/// fault.
struct ConvergenceProbe {
  /// Interval between two writes of marker records by the same client.
  private static let interval: Duration = .milliseconds(100)
  private static let poll: Duration = .milliseconds(20)
  /// Timeout for writing a marker record. It is short because a client that is cut off by a network
  /// partition may get no response.
  private static let timeout: Duration = .milliseconds(500)
  private static let batchSize = 1000

  struct Result: Sendable {
    var records: Int
    /// Time from the end of the last fault until every node had all marker records. `nil` if no
    /// marker was acknowledged during a fault, or if some were still missing at the deadline.
    var nanoseconds: UInt64?
  }

  let system: KVSystem
  let layout: Layout
  let keyspace: KVKeyspace

  /// The keys of the marker records whose writes were acknowledged, with the acknowledgement times.
  final class Markers: Sendable {
    private let all = Locked([(key: String, time: UInt64)]())

    func add(_ key: String, at time: UInt64) { all.withLock { $0.append((key, time)) } }

    /// Returns the keys of the markers that were acknowledged while a fault was active.
    func keys(during faults: [FaultRecord]) -> [String] {
      all.withLock { $0 }.filter { mark in
        faults.contains { ($0.startNanoseconds..<$0.endNanoseconds).contains(mark.time) }
      }.map(\.key)
    }
  }

  /// Writes marker records, with one client per node, until the task is cancelled.
  func write(_ marks: Markers, _ clock: RunClock) async {
    await withTaskGroup(of: Void.self) { group in
      for place in 1...layout.nodes {
        group.addTask { await write(marks, beside: place, clock) }
      }
    }
  }

  private func write(_ marks: Markers, beside place: Int, _ clock: RunClock) async {
    guard
      let client = try? system.connect(client: place, to: keyspace, beside: place, layout)
    else { return }
    var number = 0
    while !Task.isCancelled {
      number += 1
      let key = "mark-\(place)-\(number)"
      let call: Call =
        keyspace.conflict == .counter ? .add(key: key, delta: 1) : .write(key: key, value: "x")
      let answer = await client.perform(call, timeout: Self.timeout)
      if answer.outcome == .done { marks.add(key, at: clock.now) }
      try? await Task.sleep(for: Self.interval)
    }
    await client.close()
  }

  /// Polls each node until it has its share of `keys`, and returns the time to converge. `start` is
  /// the time at which the last fault ended. Gives up `limit` after `start`.
  func awaitAll(
    _ keys: [String], since start: UInt64, within limit: Duration, _ clock: RunClock
  ) async -> Result {
    guard !keys.isEmpty else { return Result(records: 0, nanoseconds: nil) }
    let deadline = start + UInt64(limit / .nanoseconds(1))
    var latest = start
    for node in 1...layout.nodes {
      guard let client = try? Client(reaching: node, of: layout.clientPorts, system.clientSecurity)
      else { continue }
      var missing = keys.filter { system.memberControl?.holders(of: $0)?.contains(node) ?? true }[
        ...]
      while !missing.isEmpty, clock.now < deadline {
        let asked = Array(missing.prefix(Self.batchSize))
        let options = Options(keyspace: keyspace.name, timeout: .seconds(1))
        let level: KVClient.Consistency = keyspace.level == nil ? .stale() : .one
        let read = ClientOperation.multiGet(keys: asked.map { Bytes($0) })
        let count =
          switch await client.perform(read, options.core(level)) {
          case .records(let records, _): records.prefix { $0 != nil }.count
          case .valuesOfKeys(let found, _): found.prefix { !$0.values.isEmpty }.count
          default: 0
          }
        missing = missing.dropFirst(count)
        if count < asked.count { try? await Task.sleep(for: Self.poll) }
      }
      await client.close()
      guard missing.isEmpty else { return Result(records: keys.count, nanoseconds: nil) }
      latest = max(latest, clock.now)
    }
    return Result(records: keys.count, nanoseconds: latest - start)
  }
}
