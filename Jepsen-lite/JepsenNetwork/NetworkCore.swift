internal import Glibc
internal import KVBase
internal import Synchronization

/// The state shared by the network's threads.
final class NetworkCore: Sendable {
  let poller: Poller
  let board: Locked<Switchboard>
  let finderBell: WakeupEvent
  private let isStopping = Atomic<Bool>(false)

  init(isFramed: Bool, seed: UInt64) throws(NetworkError) {
    let poller = try Poller()
    self.poller = poller
    do {
      finderBell = try WakeupEvent()
    } catch {
      poller.close()
      throw error
    }
    board = Locked(
      Switchboard(poller: poller, isFramed: isFramed, seed: seed), isFair: true)
  }

  /// The event loop of the proxy thread.
  func run() {
    var ready: [Readiness] = []
    ready.reserveCapacity(NetworkLimits.readyPerIteration)
    while !isStopping.load(ordering: .acquiring) {
      poller.wait(into: &ready)
      board.withLock { [ready] in $0.handleEvents(ready, now: monotonicNanoseconds()) }
    }
  }

  /// The loop of the thread that finds out which process opened each connection. This runs on a
  /// separate thread because reading `/proc` must not delay forwarding.
  func runFinder() {
    while true {
      finderBell.wait()
      if isStopping.load(ordering: .acquiring) { return }
      let all = board.withLock { board in
        defer { board.unidentified.removeAll() }
        return board.unidentified
      }
      find(all)
    }
  }

  /// Finds out which endpoint opened each connection. A lookup can miss, because the kernel's
  /// connection table is not read atomically and the list of processes may be out of date. A miss
  /// is retried before the opener is assumed to be a client. Otherwise a node's connection could
  /// bypass the faults on that node's links.
  private func find(_ all: [UnidentifiedConnection]) {
    var left = all
    for turn in 1...NetworkLimits.sourceSearches where !left.isEmpty {
      let isLast = turn == NetworkLimits.sourceSearches
      var unknown: [UnidentifiedConnection] = []
      for (connection, endpoint) in SourceSearch.endpoints(of: left) {
        guard let endpoint = endpoint ?? (isLast ? .clients : nil) else {
          unknown.append(connection)
          continue
        }
        board.withLock { board in
          guard let found = board.connection(connection.id) else { return }
          board.identified(found, from: endpoint, to: connection.to, now: monotonicNanoseconds())
        }
      }
      left = unknown
      guard !left.isEmpty, !isStopping.load(ordering: .acquiring) else { return }
      usleep(NetworkLimits.sourceSearchMicroseconds)
    }
  }

  func stop() {
    isStopping.store(true, ordering: .releasing)
    poller.wake()
    finderBell.signal()
  }

  /// Closes all file descriptors. Call this once, after all threads have stopped using them.
  func closeDescriptors() {
    board.withLock { $0.close() }
    poller.close()
    finderBell.close()
  }
}
