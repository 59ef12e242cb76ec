package import KVBase
package import KVWire

/// The result of a call.
package struct GRPCStatus: Error, Hashable, Sendable {
  package let code: StatusCode
  package let message: String

  package init(_ code: StatusCode, _ message: String = "") {
    self.code = code
    self.message = message
  }

  package static var ok: GRPCStatus { GRPCStatus(.ok) }
}

/// The number of messages in each direction of a method.
package enum GRPCMethodKind: Sendable {
  /// One request and one response. A shutdown waits only for these calls.
  case unary
  /// One request and any number of responses.
  case serverStream
  case bidirectional
}

/// Serves the gRPC calls of a port. Its methods run on the port's event loop, and must not block.
package protocol GRPCService: Sendable {
  var usage: GRPCUsage { get }

  /// Returns `nil` for an unknown path, which then gets no label of its own in the metrics.
  func kind(ofMethod path: String) -> GRPCMethodKind?

  /// Decides on a call at its headers, before any message is buffered. It also refuses the unknown
  /// paths. The call retains the handler until it ends.
  func accept(_ call: GRPCCall) throws(GRPCStatus) -> any GRPCHandler
}

/// Receives the events of one call on the port's event loop. None arrives after `GRPCCall.finish`,
/// or from within a method of `GRPCCall`.
package protocol GRPCHandler: AnyObject {
  /// Unless the method is bidirectional, this is called at most once.
  func call(_ call: GRPCCall, didReceive message: Bytes)
  /// The client of a bidirectional method has sent its last message.
  func callDidEndInput(_ call: GRPCCall)
  /// The call has stopped being congested.
  func callDidDrain(_ call: GRPCCall)
  /// The call was ended by the client, its deadline, a limit or a shutdown.
  func callWasCancelled(_ call: GRPCCall)
}

extension GRPCHandler {
  package func callDidEndInput(_ call: GRPCCall) {}
  package func callDidDrain(_ call: GRPCCall) {}
}
