package import KVBase
package import KVLoop

/// The limits of an HTTP server. The variables can be lowered for tests.
package struct HTTPLimits: Sendable {
  /// Maximum number of connections. A further one replaces the least recently used connection, so
  /// that idle or slow clients cannot lock out a probe.
  package var connections = 64
  /// Maximum number of running handlers per route. Further requests get status 503. The handler of
  /// a closed connection is cancelled, but it counts until it returns.
  package var handlersPerRoute = 64
  /// The number of handlers and streams of the service that have reserved descriptors. It is also
  /// the maximum number of handlers that wait for other clients. A server with a service accepts as
  /// many additional connections, and never replaces one whose request is with the service.
  package var serviceRequests = 512
  /// Maximum number of further handlers, which may not wait for other clients. A refusal costs
  /// almost as much as a request, so the service should rather queue them.
  package var extraRequests = 3456
  /// Maximum number of handlers beyond those, which only essential requests can use.
  package var essentialRequests: Int = 64
  /// Maximum number of streamed responses that count against `serviceRequests`.
  package var streams = 256
  /// Maximum number of further streams.
  package var extraStreams = 9984
  /// Sets the total number of descriptors that the server uses beyond its reserved ones. If it
  /// returns false, the request or stream that needs them gets status 503.
  package var borrow: @Sendable (_ total: Int) -> Bool = { $0 == 0 }
  /// Maximum bytes of all request and response bodies of the service. Further requests get status
  /// 503.
  package var bufferedBytes = 128 << 20
  /// Maximum time between requests, or between a stream's parts. The connection is then closed.
  package var idleTimeout = TimeAmount.seconds(120)
  /// The client of a connection that was used within this time would reconnect at once. A server
  /// with a service rather accepts a further connection, up to one for each possible handler.
  package var busyTime: TimeAmount = .seconds(1)
  /// Maximum time from a request's first byte until its whole response is buffered for sending, and
  /// then again for the last buffered bytes. The connection is then closed.
  package var requestTimeout = TimeAmount.seconds(30)
  /// Exempts silent streams and the service's handlers from both timeouts, for a protocol without
  /// heartbeats. TCP keepalive still detects a client that has gone.
  package var allowsEndlessWaits = false

  /// `bufferedBytes` refuses no response and no essential request with a body up to this size.
  static var smallBodyBytes: Int { 1 << 10 }
  /// The listener pauses after this many new connections have replaced others.
  static var replacementsPerPause: Int { 16 }
  /// Replaces `idleTimeout` while connections borrow descriptors, which other ports may need.
  static var crowdedIdleTimeout: TimeAmount { .seconds(10) }
  /// The library's memory per connection, which holds the request line, the request headers and the
  /// response headers. A request that does not fit gets status 414 or 431. There is room for a
  /// watch's resume token with the largest number of partitions.
  static var headerBytes: Int { 64 << 10 }
  /// Maximum bytes passed to the library at once. It reads ahead into the memory that `headerBytes`
  /// limits, so a body would otherwise leave no room for a response.
  static var inputStepBytes: Int { 4 << 10 }
  /// Maximum bytes passed to the library at once if they are known to belong to a body.
  static var bodyStepBytes: Int { 64 << 10 }
  /// Maximum size of a body that `ParserExecutor` parses on the event loop.
  static var inlineParseBytes: Int { 4 << 10 }
  /// Maximum bytes taken from the library at once. None are taken while the client's connection is
  /// congested, so its buffered output stays near `LoopLimits.congestedBytes`.
  static var outputStepBytes: Int { 64 << 10 }
  /// Maximum steps for one connection per event loop iteration. The rest waits for the next one.
  static var stepsPerTurn: Int { 64 }
  /// Maximum bytes of output buffer that an idle stream keeps.
  static var idleStreamBytes: Int { 2 << 10 }

  package init() {}

  /// The limits of one of the server's loops, which needs a loan of its own.
  package func share(for seat: PortLoops.Seat, borrow: @escaping @Sendable (Int) -> Bool)
    -> HTTPLimits
  {
    var share = self
    share.connections = seat.share(of: connections)
    share.handlersPerRoute = seat.share(of: handlersPerRoute)
    share.serviceRequests = seat.share(of: serviceRequests)
    share.extraRequests = seat.share(of: extraRequests)
    share.essentialRequests = seat.share(of: essentialRequests)
    share.streams = seat.share(of: streams)
    share.extraStreams = seat.share(of: extraStreams)
    share.bufferedBytes = seat.share(of: bufferedBytes)
    share.borrow = borrow
    return share
  }

  /// The file descriptors that a server reserves. A connection has a TCP socket and a socket pair.
  /// The remainder is for the listener, the event loop and the library.
  package func descriptors(hasService: Bool) -> Int { 3 * connections(hasService: hasService) + 16 }

  func connections(hasService: Bool) -> Int { connections + (hasService ? serviceRequests : 0) }
}
