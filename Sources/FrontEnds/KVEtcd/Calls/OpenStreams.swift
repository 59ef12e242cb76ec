internal import KVBase
internal import KVClient
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVLoop

/// The streams and lock waiters of a port. It ends those whose credentials have become invalid, or
/// that require a leader while the port has none.
final class OpenStreams {
  private var calls: [ObjectIdentifier: (call: EtcdCall, client: ObjectIdentifier)] = [:]
  private var callsByClient: [ObjectIdentifier: Int] = [:]
  private var timer: LoopTimer?
  private let clientLimit: Int
  /// The number of watchers on all streams.
  var watchers = 0
  /// The locks and elections that have waiting calls.
  var locks: [ContenderQueue.Name: ContenderQueue] = [:]
  /// Limits the streams that are reading or sending a large page of events. One large write can
  /// reach thousands of streams at once, and the request budget would then close prompt readers.
  let largePages: RequestGate

  /// `loops` is the number of loops that share the port's limits.
  init(loops: Int) {
    clientLimit = EtcdLimits.streamClients / loops
    largePages = RequestGate("large pages of watches", limit: EtcdLimits.largePages / loops)
  }

  /// Does nothing if the call has been added before.
  func add(_ call: EtcdCall, client: Client) throws(EtcdError) {
    guard calls[ObjectIdentifier(call)] == nil else { return }
    let id = ObjectIdentifier(client)
    guard callsByClient[id] != nil || callsByClient.count < clientLimit else {
      throw .tooManyRequests
    }
    callsByClient[id, default: 0] += 1
    calls[ObjectIdentifier(call)] = (call, id)
    guard timer == nil else { return }
    timer = LoopTimer(loop: call.executor.loop) { self.tick() }
    timer?.start(after: EtcdLimits.tick, every: EtcdLimits.tick)
  }

  func remove(_ call: EtcdCall) {
    guard let id = calls.removeValue(forKey: ObjectIdentifier(call))?.client else { return }
    callsByClient[id] = callsByClient[id].flatMap { $0 > 1 ? $0 - 1 : nil }
  }

  private func tick() {
    if calls.isEmpty { timer.take()?.close() }
    let now = SystemClock.instant()
    for (call, _) in calls.values {
      let frontEnd = call.service.frontEnd
      do {
        if let user = call.store?.user {
          _ = try frontEnd.revalidate(user, remote: call.caller.remote)
        }
      } catch {
        call.finish(call.caller.error(for: error))
      }
      if call.caller.requiresLeader {
        call.service.health.monitorLeader(on: call.executor)
        if call.service.health.isLeaderLost { call.finish(.noLeader) }
      }
      call.stream?.tick(now: now)
    }
  }
}
