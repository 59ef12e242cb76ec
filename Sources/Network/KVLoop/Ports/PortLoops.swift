package import KVBase

/// The event loops of one port, each on a thread of its own. The first loop accepts connections,
/// and passes each to the loop that has the fewest.
package final class PortLoops: Sendable {
  /// The position of one loop.
  package struct Seat: Sendable {
    let port: PortLoops
    package let index: Int

    package var loop: EventLoop { port.all[index] }
    package var count: Int { port.all.count }

    /// Returns this loop's part of a limit of the port. The parts add up to the limit.
    package func share(of limit: Int) -> Int {
      max(min(limit, 1), limit / count + (index < limit % count ? 1 : 0))
    }
  }

  private struct Member {
    var listener: Listener?
    /// Includes the connections that the loop has yet to take.
    var connections = 0
  }

  package let all: [EventLoop]
  private let members: Locked<[Member]>
  private let threads = Locked<[NamedThread]>([])

  package init(count: Int) throws(LoopError) {
    var loops: [EventLoop] = []
    for _ in 0..<count { loops.append(try EventLoop()) }
    all = loops
    members = Locked(Array(repeating: Member(), count: count))
  }

  package var seats: [Seat] { all.indices.map { Seat(port: self, index: $0) } }

  /// Starts the threads, and blocks until `listen` has run on each. It must create a `Listener` for
  /// its seat. Returns the port of the first loop's listener. After an error, no loop runs.
  package func start(name: String, listen: @escaping @Sendable (Seat) throws -> UInt16) throws
    -> UInt16
  {
    var bound: UInt16 = 0
    // The first loop starts last, because it passes connections to the others.
    for seat in seats.reversed() {
      let (thread, port) = seat.loop.start(name: name) { try listen(seat) }
      threads.withLock { $0.append(thread) }
      if case .failure = port { stop() }
      bound = try port.get()
    }
    return bound
  }

  /// Closes all connections, and joins the threads.
  package func stop() {
    for loop in all { loop.stop() }
    for thread in threads.withLock({ exchange(&$0, with: []) }) { thread.join() }
    for at in all.indices { set(nil, at: at) }
  }

  /// Whether `condition` holds on any loop, or could not be checked on one.
  package func contains(where condition: @escaping @Sendable (_ index: Int) -> Bool) async -> Bool {
    for at in all.indices where await all[at].result(of: { condition(at) }) ?? true { return true }
    return false
  }

  /// Returns when every other loop has polled its sockets, and so has read the requests that
  /// reached them before this call, or after `limit`. Call this on one of the loops.
  package func awaitReads(within limit: TimeAmount) async {
    guard all.count > 1, let own = all.first(where: \.isCurrent) else { return }
    let (polls, polled) = AsyncStream.makeStream(of: Void.self)
    let timer = LoopTimer(loop: own) { polled.finish() }
    defer { timer.close() }
    timer.start(after: limit)
    let report: @Sendable () -> Void = { polled.yield() }
    // The first closure can run after a poll that preceded this call.
    for loop in all where loop !== own {
      let isPosted = loop.post { if !loop.postAfterPoll(report) { report() } }
      if !isPosted { report() }
    }
    for await _ in polls.prefix(all.count - 1) {}
  }

  // MARK: For listeners

  var first: Listener? { members.withLock { $0[0].listener } }

  func set(_ listener: Listener?, at index: Int) {
    members.withLock { $0[index].listener = listener }
  }

  /// Counts a new connection, and returns the listener that must take it.
  func assign() -> Listener? {
    members.withLock { members in
      let open = members.indices.filter { members[$0].listener != nil }
      guard let at = open.min(by: { members[$0].connections < members[$1].connections }) else {
        return nil
      }
      members[at].connections += 1
      return members[at].listener
    }
  }

  func release(at index: Int) { members.withLock { $0[index].connections -= 1 } }
}
