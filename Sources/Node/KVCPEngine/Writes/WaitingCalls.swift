internal import KVBase
internal import KVNodeContract

/// The calls of a group that wait for a job. Users take turns, and so do the keyspaces of one user.
/// A call thus waits for one job of each other user, however many calls those users have sent.
struct WaitingCalls: Sendable {
  typealias OpenCall = (call: LeaderJob.Call, caller: Caller)

  private struct Lane: Sendable {
    let user: UserID
    var calls: [OpenCall]
  }

  /// The first user has the turn. A lane keeps its place while a job has all of its calls.
  private var lanes: [Lane] = []
  private(set) var count = 0

  var isEmpty: Bool { count == 0 }

  func calls(of user: UserID) -> [OpenCall] { lanes.first { $0.user == user }?.calls ?? [] }
  var all: [OpenCall] { lanes.flatMap(\.calls) }

  mutating func append(_ open: OpenCall) {
    count += 1
    if let at = lanes.firstIndex(where: { $0.user == open.caller.user }) {
      lanes[at].calls.append(open)
    } else {
      lanes.append(Lane(user: open.caller.user, calls: [open]))
    }
  }

  /// Removes the late calls, and the calls of the next job. The job gets all calls in the keyspace
  /// of the first user's first call. If it gets any, `endTurn` must follow.
  mutating func take(now: Instant) -> (next: [OpenCall], late: [OpenCall]) {
    var next: [OpenCall] = []
    var late: [OpenCall] = []
    for at in lanes.indices {
      for open in exchange(&lanes[at].calls, with: []) {
        if open.call.deadline <= now {
          late.append(open)
        } else if next.isEmpty || next[0].call.keyspace == open.call.keyspace {
          next.append(open)
        } else {
          lanes[at].calls.append(open)
        }
      }
    }
    count -= next.count + late.count
    lanes.removeFirst(lanes.firstIndex { $0.user == next.first?.caller.user } ?? lanes.count)
    return (next, late)
  }

  /// Queues a job's unexecuted calls again, and gives the turn to the next user.
  mutating func endTurn(returning calls: ArraySlice<OpenCall>) {
    count += calls.count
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

  /// Makes the calls of these callers late.
  mutating func expire(where hasLeft: (Caller) -> Bool) {
    for lane in lanes.indices {
      for at in lanes[lane].calls.indices where hasLeft(lanes[lane].calls[at].caller) {
        lanes[lane].calls[at].call.deadline = .zero
      }
    }
  }
}
