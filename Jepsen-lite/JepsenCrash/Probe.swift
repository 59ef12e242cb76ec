internal import JepsenCluster
internal import JepsenSupport
internal import KVBase
internal import KVLoop
internal import KVPlacement

/// Detects when partitions are unavailable by issuing one operation every millisecond. On each
/// partition, it alternates between puts and linearizable gets. It does not wait for earlier
/// operations to complete. Each round has its own probe, with new keys.
struct Probe: Sendable {
  struct Operation: Sendable {
    /// Index of the operation's partition in `tags`.
    var target: Int
    var key: String
    /// The value of a put, or `nil` for a get.
    var written: String?
    var start: Instant
    var end: Instant
    var result: CallResult
  }

  /// Operations are spread over this many keys, so that each key's history is short enough for the
  /// linearizability checker.
  private static let keysPerPartition = 16

  let round: Int
  /// A hash tag for each partition to probe.
  let tags: [String]

  /// Returns a hash tag that maps a key to `partition`.
  static func tag(for partition: Int, of count: Int) -> String {
    (0...).lazy.map { "t\($0)" }.first {
      Ring.partition(of: Bytes($0), partitions: count).rawValue == partition
    } ?? ""
  }

  /// Issues operations until `stop` is set, waits for the pending ones, and returns all of them.
  @concurrent
  func run(_ client: any SystemClient, until stop: StopFlag) async -> [Operation] {
    await withTaskGroup(of: Operation.self) { group in
      let began = ContinuousClock.now
      var issued = 0
      while !stop.isSet {
        let number = issued
        group.addTask { await issue(number, client) }
        issued += 1
        // The times are absolute, so operations that were missed during a delay follow at once.
        try? await Task.sleep(until: began + .milliseconds(issued))
      }
      var operations: [Operation] = []
      for await operation in group { operations.append(operation) }
      return operations
    }
  }

  private func issue(_ number: Int, _ client: any SystemClient) async -> Operation {
    let (turn, target) = number.quotientAndRemainder(dividingBy: tags.count)
    // Write a key, read it back, and then move to the next key.
    let key = "probe-\(round)-\(turn / 2 % Self.keysPerPartition)-{\(tags[target])}"
    let value = turn % 2 == 0 ? "\(round).\(number)" : nil
    let start = SystemClock.instant()
    let result = await client.perform(
      value.map { .write(key: key, value: $0) } ?? .read(key: key, .linearizable),
      timeout: HarnessLimits.call)
    return Operation(
      target: target, key: key, written: value, start: start, end: SystemClock.instant(),
      result: result)
  }
}
