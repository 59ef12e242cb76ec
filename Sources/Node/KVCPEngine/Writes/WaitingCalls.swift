internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// The calls of a group that wait for a job. Users take turns, and so do the keyspaces of one user.
/// A call thus waits for one job of each other user, however many calls those users have sent.
struct WaitingCalls: Sendable {
  typealias OpenCall = (call: LeaderJob.Call, caller: Caller)

  private struct Lane: Sendable {
    let user: UserID
    var calls: [OpenCall] = []
    /// The size of the user's waiting and running calls.
    var bytes: Int = 0
  }

  private struct Identity: Hashable {
    let client: ClientID
    let sequence: UInt64

    init(_ stamp: SessionStamp) {
      client = stamp.client
      sequence = stamp.sequence
    }
  }

  /// The first user has the turn. A lane keeps its place while a job has all of its calls.
  private var lanes: [Lane] = []
  private var count: Int = 0
  /// The size of the waiting and running calls.
  private(set) var bytes: Int = 0
  /// The stamps of the calls without a reply. The session table knows only those that are applied.
  private var stamps: Set<Identity> = []
  /// A lower bound on the ends of all waits.
  private(set) var earliestEnd: Instant = .distantFuture

  var isEmpty: Bool { count == 0 }
  var hasStamps: Bool { !stamps.isEmpty }

  private static func end(of call: LeaderJob.Call) -> Instant {
    RequestTimes(arrival: call.arrival, deadline: call.deadline).cutoff
  }

  /// Returns false if there is no room, or if another attempt of the call is in progress.
  mutating func add(_ call: LeaderJob.Call, of caller: Caller, memory: UncommittedBytes) -> Bool {
    let at: Int = lanes.firstIndex { $0.user == caller.user } ?? lanes.count
    let own: WaitingPlaces.Usage =
      at < lanes.count ? .init(count: lanes[at].calls.count, bytes: lanes[at].bytes) : .init()
    guard
      WaitingPlaces.admits(
        call.bytes, own: own, total: .init(count: count, bytes: bytes),
        limit: WaitReason.execution.limit, memory: memory),
      call.stamp.client == .none || stamps.insert(Identity(call.stamp)).inserted
        || CPEngineFault.redisAttemptsOverlap.isPlanted
    else { return false }
    if at == lanes.count { lanes.append(Lane(user: caller.user)) }
    lanes[at].calls.append((call, caller))
    lanes[at].bytes += call.bytes
    count += 1
    bytes += call.bytes
    earliestEnd = min(earliestEnd, Self.end(of: call))
    return true
  }

  /// Releases a call that will not return to the queue. A result keeps its stamp until the reply.
  mutating func release(_ open: OpenCall, hasResult: Bool = false) {
    bytes -= open.call.bytes
    if let at = lanes.firstIndex(where: { $0.user == open.caller.user }) {
      lanes[at].bytes -= open.call.bytes
    }
    if !hasResult { release(open.call.stamp) }
  }

  mutating func release(_ stamp: SessionStamp) {
    if stamp.client != .none { stamps.remove(Identity(stamp)) }
  }

  /// Removes the calls of the next job, which are all calls in the keyspace of the first user's
  /// first call. If there are any, `endTurn` must follow.
  mutating func take() -> [OpenCall] {
    var next: [OpenCall] = []
    for at in lanes.indices {
      for open in exchange(&lanes[at].calls, with: []) {
        if next.isEmpty || next[0].call.keyspace == open.call.keyspace {
          next.append(open)
        } else {
          lanes[at].calls.append(open)
        }
      }
    }
    count -= next.count
    lanes.removeFirst(lanes.firstIndex { $0.user == next.first?.caller.user } ?? lanes.count)
    return next
  }

  /// Queues a job's unexecuted calls again, and gives the turn to the next user.
  mutating func endTurn(returning calls: ArraySlice<OpenCall>) {
    count += calls.count
    for open in calls { earliestEnd = min(earliestEnd, Self.end(of: open.call)) }
    var rest = calls
    for at in lanes.indices {
      let own = rest.prefix { $0.caller.user == lanes[at].user }
      guard let keyspace = own.first?.call.keyspace else { continue }
      rest.removeFirst(own.count)
      lanes[at].calls.insert(contentsOf: own, at: 0)
      guard at == 0 else { continue }
      let all = lanes[at].calls
      lanes[at].calls =
        all.filter { $0.call.keyspace != keyspace } + all.filter { $0.call.keyspace == keyspace }
    }
    precondition(rest.isEmpty, "\(rest.count) of \(calls.count) calls of a job have no lane")
    lanes.append(lanes.removeFirst())
    lanes.removeAll { $0.calls.isEmpty }
  }

  /// Removes the calls that match by their caller and the end of their wait.
  mutating func removeAll(where matches: (Caller, Instant) -> Bool) -> [OpenCall] {
    var removed: [OpenCall] = []
    var earliest: Instant = .distantFuture
    for at in lanes.indices {
      lanes[at].calls.removeAll { open in
        let end: Instant = Self.end(of: open.call)
        let isRemoved: Bool = matches(open.caller, end)
        if isRemoved { removed.append(open) } else { earliest = min(earliest, end) }
        return isRemoved
      }
    }
    earliestEnd = earliest
    count -= removed.count
    for open in removed { release(open) }
    return removed
  }
}
