internal import KVBase
internal import KVHTTP

/// The limits of a gRPC port.
package enum GRPCLimits {
  /// Maximum number of connections. A further one replaces the longest idle one, or is refused.
  static var connections: Int { 10_000 }
  /// The connections that have reserved descriptors. The others borrow theirs.
  static var reservedConnections: Int { 128 }
  /// Maximum number of open calls on a connection. The client queues further ones.
  static var streamsPerConnection: UInt32 { 16_384 }
  /// Maximum number of calls, and maximum size of their requests, including the cancelled calls
  /// that the service is still working on. Further calls are refused.
  static var calls: Int { 65_536 }
  static var requestBytes: Int { 128 << 20 }
  /// Maximum size of a request message, and of a call's headers as RFC 9113 counts it. A larger one
  /// gets RESOURCE_EXHAUSTED.
  static var messageBytes: Int { 2 << 20 }
  static var headerBytes: Int { 16 << 10 }
  /// Maximum size of a stored header value and of a status message. The rest is cut off.
  static var valueBytes: Int { 256 }
  static var statusBytes: Int { 1024 }
  /// The estimated memory of a call without its messages, for the request budget.
  static var callBytes: Int { 2048 }
  /// The bytes that a client may send ahead on a stream, and on a connection.
  static var streamWindowBytes: UInt32 { 256 << 10 }
  static var connectionWindowBytes: Int32 { 16 << 20 }
  /// Unsent bytes from which a call is congested.
  static var congestedBytes: Int { 256 << 10 }
  /// A client may cancel all its calls at once, and then this many per second. Beyond that, its
  /// connection is closed.
  static var resetsPerSecond: UInt64 { 4096 }
  /// Maximum time for a connection's first bytes, and for a request's headers or a message. The
  /// connection or the call then ends.
  static var receiveTimeout: TimeAmount { .seconds(10) }
  /// Maximum time in which a client accepts no output of a finished call. Its stream is then reset.
  static var sendTimeout: TimeAmount { .seconds(30) }
  /// A client that is silent for this long gets a ping, and is disconnected after twice the time.
  static var silenceTimeout: TimeAmount { .seconds(30) }
  /// Maximum time for which a stopping node waits until a client has seen its first GOAWAY.
  static var shutdownNoticeTimeout: TimeAmount { .milliseconds(500) }
  /// The range of times between two checks of a connection's timeouts.
  static var sweepInterval: ClosedRange<TimeAmount> { .milliseconds(20)...(.seconds(5)) }

  /// The limits of HTTP/1.1 on the same port.
  static var http: HTTPLimits {
    var limits = HTTPLimits()
    limits.serviceRequests = 128
    limits.extraRequests = 512
    limits.streams = 32
    limits.allowsEndlessWaits = true
    return limits
  }

  /// The file descriptors that a port reserves.
  package static var descriptors: Int { reservedConnections + http.descriptors(hasService: true) }
}
