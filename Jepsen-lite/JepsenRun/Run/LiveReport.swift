internal import JepsenCluster
internal import JepsenHistory
internal import JepsenReport
internal import JepsenSupport
internal import KVBase

/// Prints each fault, and the service on each of its sides, while the load runs.
///
/// A line of service covers the calls that ended since the previous one. The start or the end of a
/// fault ends the interval, so that no line mixes the calls before and after it.
final class LiveReport: Sendable {
  private static let intervalNanoseconds: UInt64 = 5_000_000_000

  private struct State {
    var since: UInt64 = 0
    /// The number of operations that have been reported, by keyspace.
    var reported: [Int]
    /// The targets of each active fault.
    var targets: [[Int]] = []
  }

  private let arguments: RunArguments
  /// The names are empty if there is only one keyspace.
  private let keyspaces: [(name: String, recorder: Recorder)]
  private let show: @Sendable (String) -> Void
  private let state: Locked<State>

  init(
    _ arguments: RunArguments, _ keyspaces: [(name: String, recorder: Recorder)],
    show: @escaping @Sendable (String) -> Void = { Terminal.printError($0) }
  ) {
    self.arguments = arguments
    self.keyspaces = keyspaces
    self.show = show
    state = Locked(State(reported: keyspaces.map(\.recorder.counts.all)))
    show("starting the load; N/M means that N of M calls completed, and the others failed")
  }

  private var now: UInt64 { keyspaces[0].recorder.clock.now }

  /// Prints the service if it is due.
  func tick() {
    state.withLock { if now - $0.since >= Self.intervalNanoseconds { printService(&$0) } }
  }

  /// Prints the service since the last line.
  func finish() { state.withLock { printService(&$0) } }

  func note(_ notice: FaultNotice) {
    state.withLock { state in
      printService(&state)
      show("\(Self.time(now))  fault \(notice.isStart ? "starts" : "ends"): \(notice.text)")
      if notice.isStart {
        state.targets.append(notice.nodes)
      } else if let at = state.targets.firstIndex(of: notice.nodes) {
        state.targets.remove(at: at)
      }
    }
  }

  private func printService(_ state: inout State) {
    let ended = zip(keyspaces, state.reported).map { $0.recorder.operations(from: $1) }
    let isDue = now - state.since >= Self.intervalNanoseconds
    guard isDue || ended.contains(where: { !$0.isEmpty }) else { return }
    state.since = now
    state.reported = zip(state.reported, ended).map { $0 + $1.count }
    let all = Array(1...arguments.nodes)
    let hit = arguments.hasLocalClients ? all.filter(state.targets.joined().contains) : []
    for side in [all.filter { !hit.contains($0) }, hit] where !side.isEmpty {
      let counts = zip(keyspaces, ended).map { keyspace, operations in
        var counts = RecordedCounts()
        for operation in operations where side.contains(node(of: operation)) {
          counts.add(operation)
        }
        return (keyspace.name.isEmpty ? "" : keyspace.name + " ")
          + "\(counts.completed)/\(counts.all)"
      }
      let name = side == all ? "all clients" : "at \(nodeList(side))"
      show("\(Self.time(state.since))    \(name): \(counts.joined(separator: ", "))")
    }
  }

  private func node(of operation: HistoryOperation) -> Int {
    ComparisonRecord.localNode(of: operation.process % (arguments.clients + 1), arguments.nodes)
  }

  private static func time(_ nanoseconds: UInt64) -> String {
    let text = Tenths.text(Double(nanoseconds) / 1e9)
    return String(repeating: " ", count: max(0, 5 - text.count)) + text + " s"
  }
}
