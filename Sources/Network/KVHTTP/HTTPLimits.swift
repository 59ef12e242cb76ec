package import KVBase

/// The limits of an HTTP server. The variables can be lowered for tests.
package struct HTTPLimits: Sendable {
  /// Maximum number of connections. A further one replaces the least recently used connection, so
  /// that idle or slow clients cannot lock out a probe.
  package var connections = 64
  /// Maximum number of running handlers per route. Further requests get status 503. The handler of
  /// a closed connection is cancelled, but it counts until it returns.
  package var handlersPerRoute = 64
  /// Maximum number of running handlers of the service. Further requests get status 503. A server
  /// with a service accepts as many additional connections, and never replaces one whose request is
  /// with the service.
  package var serviceRequests = 512
  /// Maximum number of streamed responses. Further ones are replaced by status 503. A stream counts
  /// neither as a handler nor against `connections`.
  package var streams = 256
  /// Maximum bytes of all request and response bodies of the service. Further requests get status
  /// 503.
  package var bufferedBytes = 128 << 20
  /// Maximum time between requests, or between a stream's parts. The connection is then closed.
  package var idleTimeout = TimeAmount.seconds(120)
  /// Maximum time from a request's first byte until its whole response is buffered for sending, and
  /// then again for the last buffered bytes. The connection is then closed.
  package var requestTimeout = TimeAmount.seconds(30)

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

  /// Maximum number of handlers that wait for other clients. Further ones get status 503, so the
  /// requests that end those waits always have room.
  var waitingRequests: Int { serviceRequests - serviceRequests / 4 }

  package init() {}

  /// The limits for a process that may open this many files. Streams get two thirds of the files
  /// beyond 4,096. If there are none, the streams' files are taken from those of the requests.
  package init(openFiles: Int) {
    let spare = openFiles - 4096
    if spare > 0 {
      streams = min(10_240, streams + spare / 3 * 2)
    } else {
      serviceRequests -= (streams + 2) / 3
    }
  }

  /// The file descriptors that a server needs. A connection has a TCP socket and a socket pair, and
  /// a stream only the socket. The remainder is for the listener, the event loop and the library.
  package func descriptors(hasService: Bool) -> Int {
    3 * connections(hasService: hasService) + (hasService ? streams : 0) + 16
  }

  func connections(hasService: Bool) -> Int { connections + (hasService ? serviceRequests : 0) }
}
