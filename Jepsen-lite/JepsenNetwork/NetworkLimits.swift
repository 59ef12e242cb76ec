/// Resource limits of the proxies.
package enum NetworkLimits {
  /// Maximum number of concurrent connections. Additional connections are reset and counted as
  /// refused.
  package static var connections: Int { 4096 }
  /// Maximum number of bytes buffered for one direction of a connection. At the limit, the proxy
  /// stops reading from the sender. This caps the throughput of a delayed link at 4 MiB per delay
  /// period.
  package static var waitingBytes: Int { 4 << 20 }
  /// Maximum number of bytes buffered for one direction of a connection while its link is cut.
  package static var heldBytes: Int { 256 << 10 }
  /// Maximum number of bytes buffered for one direction of a connection while its link is limited
  /// to `rate` bytes per second. The buffer is small, so that a slow link does not also build up a
  /// long queue.
  package static func throttledBytes(rate: Int) -> Int {
    min(waitingBytes, max(16 << 10, rate / 4))
  }
  /// Maximum number of chunks buffered for one direction of a connection. At the limit, the proxy
  /// stops reading from the sender.
  package static var waitingChunks: Int { 16_384 }
  /// Maximum size of one socket read, in bytes.
  package static var readBytes: Int { 256 << 10 }
  /// Frames longer than this are never duplicated or reordered.
  package static var movedFrameBytes: Int { 2 << 20 }
  /// A frame held back for reordering is sent anyway if no later frame arrives within this time.
  package static var reorderTimeoutNanoseconds: UInt64 { 100_000_000 }
  /// Maximum size of a UDP datagram, in bytes.
  package static var datagramBytes: Int { 65_535 }
  /// Maximum number of delayed datagrams across all links. Additional datagrams are dropped.
  package static var delayedDatagrams: Int { 4096 }
  /// Number of attempts to find a port that is free for both TCP and UDP. If all fail, the link is
  /// not opened.
  package static var portAttempts: Int { 16 }
  /// Maximum number of sockets served in one event loop iteration. Other threads can change a
  /// link's rule only between iterations.
  package static var readyPerIteration: Int { 64 }
  package static var listenBacklog: Int { 1024 }
  /// Number of attempts to identify the source of a connection. If all fail, the source is assumed
  /// to be a client.
  package static var sourceSearches: Int { 4 }
  /// Pause between attempts to identify the source of a connection.
  package static var sourceSearchMicroseconds: UInt32 { 10_000 }
}

/// An error in setting up the proxies.
package struct NetworkError: Error, CustomStringConvertible {
  package let description: String

  init(_ what: String, error: Int32) { description = "\(what): error \(error)" }
  init(_ description: String) { self.description = description }
}
