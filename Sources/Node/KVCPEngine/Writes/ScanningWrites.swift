internal import KVBase
internal import KVNodeContract
internal import KVWire

/// Admits a group's history operations that both write and read ranges.
///
/// Every replica must run such an entry to its end, and applies nothing else of the group meanwhile
/// (`HistoryLimits.visitedRows`). The leader therefore proposes only a few of each user at a time,
/// so that other writes wait for those few. The rest wait here, where they can still be cancelled,
/// and count against the `ReadBudget`.
///
/// The cost of an entry is unknown until it has run. A user's window starts at one entry and grows
/// with each applied one, as long as a full window of such entries is quick to apply. Commit
/// latency delays no other request, so it does not count as cost.
///
/// A single entry can take seconds. If it has delayed another user, its own user then pauses
/// (`CPLimits.scanningPause`). Otherwise every request of the others would wait for such an entry.
struct ScanningWrites: Sendable {
  struct Write: Sendable {
    let command: Bytes
    let caller: Caller
    let deadline: Instant
  }

  private struct Window: Sendable {
    let user: UserID
    var size = 1
    var proposed: [(index: LogIndex, at: Instant)] = []
    var hasDelayedOthers = false
    var pauseEnd: Instant?
  }

  private var waiting = FairQueue<Write>()
  /// Only the users with unapplied entries or a pause keep their windows between two iterations.
  private var windows: [Window] = []
  /// Whether a waiting write's deadline may precede the end of its user's pause.
  private var mayHaveLateWrites = false

  var isEmpty: Bool { waiting.isEmpty && windows.isEmpty }
  var hasWrites: Bool { !waiting.isEmpty || windows.contains { !$0.proposed.isEmpty } }
  var nextDeadline: Instant { windows.reduce(.distantFuture) { min($0, $1.pauseEnd ?? $0) } }

  /// Reports a request of any kind, which may have to wait for the proposed entries.
  mutating func requested(by user: UserID) {
    for at in windows.indices where windows[at].user != user && !windows[at].proposed.isEmpty {
      windows[at].hasDelayedOthers = true
    }
  }

  mutating func add(_ write: Write, in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    let cost = ReadBudget.cost(ofWrite: write.command)
    let pauseEnd = windows.first { $0.user == write.caller.user }?.pauseEnd ?? .zero
    guard write.deadline >= pauseEnd, turn.shared.readBudget.reserve(cost, for: write.caller) else {
      return outputs.fail(write.caller, turn.status.overloaded("writes that read ranges"))
    }
    waiting.append(write, for: write.caller.user)
  }

  /// Reports the entries through `index`, which the driver has applied in one step since `began`.
  mutating func applied(through index: LogIndex, began: Instant, now: Instant) {
    for at in windows.indices {
      let count = windows[at].proposed.prefix { $0.index <= index }.count
      guard count > 0 else { continue }
      let cost = max(1, (now - began).microseconds / UInt64(count))
      let affordable = Int(CPLimits.scanningWindowTime.microseconds / cost)
      let limit = CPLimits.scanningWrites(commitTime: began - windows[at].proposed[0].at)
      windows[at].size = max(1, min(windows[at].size + count, affordable, limit))
      windows[at].proposed.removeFirst(count)
      if exchange(&windows[at].hasDelayedOthers, with: false), affordable == 0 {
        windows[at].pauseEnd = now + CPLimits.scanningPause(after: now - began)
        mayHaveLateWrites = true
      }
    }
  }

  /// Returns the next write to propose. Call it until it returns `nil`, and report each proposal.
  mutating func next(in turn: inout CPTurn, _ outputs: inout NodeOutputs) -> Write? {
    for at in windows.indices {
      if let end = windows[at].pauseEnd, end <= turn.now.instant { windows[at].pauseEnd = nil }
    }
    for window in windows where mayHaveLateWrites {
      guard let end = window.pauseEnd else { continue }
      for write in waiting.removeAll(where: { $0.caller.user == window.user && $0.deadline < end })
      {
        Self.release(write, in: &turn)
        outputs.fail(write.caller, turn.status.overloaded("writes that read ranges"))
      }
    }
    mayHaveLateWrites = false
    while let write = waiting.popFirst(where: { [windows] in Self.hasRoom($0, in: windows) }) {
      Self.release(write, in: &turn)
      if turn.now.instant <= write.deadline { return write }
      outputs.fail(write.caller, Refusals.expired)
    }
    windows.removeAll { $0.proposed.isEmpty && $0.pauseEnd == nil }
    return nil
  }

  private static func hasRoom(_ user: UserID, in windows: [Window]) -> Bool {
    !windows.contains { $0.user == user && ($0.proposed.count >= $0.size || $0.pauseEnd != nil) }
      || ReadFault.scanningWritesUnlimited.isPlanted
  }

  mutating func proposed(by user: UserID, at index: LogIndex, now: Instant) {
    let at = windows.firstIndex { $0.user == user } ?? windows.count
    if at == windows.count { windows.append(Window(user: user)) }
    windows[at].proposed.append((index, now))
  }

  /// Fails the matching writes that have not been proposed.
  mutating func fail(
    where matches: (Caller) -> Bool, with failure: Failure, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    for write in waiting.removeAll(where: { matches($0.caller) }) {
      Self.release(write, in: &turn)
      outputs.fail(write.caller, failure)
    }
  }

  mutating func endTerm(with failure: Failure, in turn: inout CPTurn, _ outputs: inout NodeOutputs)
  {
    fail(where: { _ in true }, with: failure, in: &turn, &outputs)
    windows = []
  }

  private static func release(_ write: Write, in turn: inout CPTurn) {
    turn.shared.readBudget.release(ReadBudget.cost(ofWrite: write.command), of: write.caller)
  }
}
