package import KVBase

/// The reason why a connection ended.
package enum CloseReason: Hashable, Sendable, CustomStringConvertible {
  /// The local side closed the connection.
  case requested
  /// The peer closed the connection.
  case endOfStream
  /// The connection could not be established, or broke. The error's `kind` distinguishes a refused
  /// connection, a timeout and a reset.
  case failed(LoopError)
  /// The pending output exceeded the limit because the peer was not reading it.
  case outputLimit(bytes: Int)
  case loopStopped

  package var description: String {
    switch self {
    case .requested: "closed locally"
    case .endOfStream: "closed by the peer"
    case .failed(let error): error.description
    case .outputLimit(let bytes): "send buffer limit exceeded: the peer left \(bytes) bytes unread"
    case .loopStopped: "the event loop is stopping"
    }
  }
}

/// Receives a connection's events on the event loop's thread, one call per event.
///
/// An actor that runs on that loop enters its isolation with `assumeIsolated`. A handler that has
/// per-connection state is confined to the same thread as the connection, and may therefore be
/// `@unchecked Sendable`.
package protocol ConnectionHandler: AnyObject {
  /// Called when an outgoing connection has been established, including its TLS handshake.
  func connectionDidOpen(_ connection: Connection)
  /// Called when one address of a host name has accepted an outgoing connection, with the numeric
  /// hosts that remain. The handshakes may still be in progress.
  func connection(_ connection: Connection, didSkip hosts: [String])
  /// Called with the bytes of one read, in a newly allocated buffer.
  func connection(_ connection: Connection, didRead bytes: Bytes)
  /// Offers a large plaintext read in the loop's own buffer, which is valid only during the call.
  /// If the handler returns false, it gets a copy through `didRead`.
  func connection(_ connection: Connection, consumes bytes: UnsafeRawBufferPointer) -> Bool
  /// Called when an open connection stops being congested.
  func connectionDidDrain(_ connection: Connection)
  /// Called when the connection has closed. No further calls follow.
  func connection(_ connection: Connection, didClose reason: CloseReason)
}

extension ConnectionHandler {
  package func connectionDidOpen(_ connection: Connection) {}
  package func connection(_: Connection, didSkip _: [String]) {}
  package func connectionDidDrain(_ connection: Connection) {}
  package func connection(_: Connection, consumes _: UnsafeRawBufferPointer) -> Bool { false }
}
