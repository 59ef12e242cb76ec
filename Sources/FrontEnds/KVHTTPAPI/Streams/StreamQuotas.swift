internal import KVBase
internal import KVClient
internal import KVFrontEnd

/// The limits that all event streams of a port share.
final class StreamQuotas: Sendable {
  /// A part of a quota, which is returned when this object is released.
  final class Permit: Sendable {
    private let release: @Sendable () -> Void

    fileprivate init(release: @escaping @Sendable () -> Void) { self.release = release }

    deinit { release() }
  }

  private let pages = RequestGate("large pages of watches", limit: APILimits.largePages)
  /// The number of streams of each client, and the partitions of all streams.
  private let usage = Locked((clients: [ObjectIdentifier: Int](), partitions: 0))

  /// The stream must keep `client` alive for as long as the permit.
  func admit(_ client: Client, partitions: Int) throws(Problem) -> Permit {
    let id = ObjectIdentifier(client)
    let excess: String? = usage.withLock { usage in
      guard usage.clients[id] != nil || usage.clients.count < APILimits.streamTokens else {
        return "too many tokens have streams (\(APILimits.streamTokens))"
      }
      guard usage.partitions + partitions <= APILimits.streamPartitions else {
        return "the streams cover too many partitions (\(APILimits.streamPartitions))"
      }
      usage.clients[id, default: 0] += 1
      usage.partitions += partitions
      return nil
    }
    if let excess { throw Problem(.unavailable, "overloaded: \(excess); use another node") }
    return Permit { [self] in
      usage.withLock { usage in
        usage.clients[id] = usage.clients[id].flatMap { $0 > 1 ? $0 - 1 : nil }
        usage.partitions -= partitions
      }
    }
  }

  /// Returns the right to keep a large page, or `nil` if the caller would have to wait.
  func pagePermit() -> Permit? { pages.enterIfOpen() ? Permit { self.pages.leave() } : nil }

  func waitForPagePermit() async throws(KVError) -> Permit {
    try await pages.enter(within: APILimits.pageWait)
    return Permit { self.pages.leave() }
  }
}
