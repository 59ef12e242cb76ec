internal import Glibc
package import KVBase

/// Estimates when the bytes that a connection reads have reached its socket buffer.
///
/// The kernel reports how many bytes are unread, and when the last of them arrived. Earlier bytes
/// count as having arrived with that one, so the estimate is never too early.
package struct ArrivalTimes {
  /// The minimum time between two samples.
  private static var interval: TimeAmount { .milliseconds(20) }
  /// The kernel counts in timer ticks, which are at most this long.
  private static var resolution: TimeAmount { .milliseconds(10) }

  /// The stream had this length at this time. At the limit, no sample is taken.
  private var samples: RingQueue<(bytes: UInt64, time: Instant)> = RingQueue(limit: 256)
  private var nextSample: Instant = .zero

  package init() {}

  /// Costs two system calls, so it should be called only if the reader may have fallen behind.
  package mutating func sample(_ connection: Connection, now: Instant) {
    guard now >= nextSample, let descriptor = connection.descriptor else { return }
    nextSample = now + Self.interval
    let unread: Int = connection.unreadBytes
    var info = tcp_info()
    var size = socklen_t(MemoryLayout<tcp_info>.size)
    guard unsafe getsockopt(descriptor, Int32(IPPROTO_TCP), TCP_INFO, &info, &size) == 0 else {
      return
    }
    let age: TimeAmount = .milliseconds(UInt64(info.tcpi_last_data_recv))
    let time: Instant = SystemClock.instant().earlier(by: age) + Self.resolution
    samples.append((connection.bytesRead + UInt64(unread), time))
  }

  /// The time at which all bytes of the connection's latest read had arrived, if it is known.
  package mutating func ofLastRead(_ connection: Connection) -> Instant? {
    while let sample = samples.first {
      if sample.bytes >= connection.bytesRead { return sample.time }
      _ = samples.popFirst()
    }
    return nil
  }
}
