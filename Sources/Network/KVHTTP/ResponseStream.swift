internal import KVBase
internal import KVLoop

/// Writes a streamed response directly to a connection, which closes at the end of the stream. A
/// long stream thus holds neither a socket pair nor the library's memory.
///
/// All state is confined to the event loop's thread.
final class ResponseStream: @unchecked Sendable {
  private let connection: Connection
  /// False for HTTP/1.0, in which the end of the connection delimits the body.
  private let isChunked: Bool
  private let limits: HTTPLimits
  private let deadline: LoopTimer
  private var writer: CheckedContinuation<Void, Never>?

  init(_ response: HTTPResponse, on connection: Connection, isChunked: Bool, limits: HTTPLimits) {
    self.connection = connection
    self.isChunked = isChunked
    self.limits = limits
    deadline = LoopTimer(loop: connection.loop) { connection.close() }
    deadline.start(after: limits.idleTimeout)
    let framing = isChunked ? ("Transfer-Encoding", "chunked") : nil
    connection.write(Bytes(response.closingHead(framing: framing)))
  }

  /// Returns false if the connection has closed.
  func write(_ part: [UInt8]) async -> Bool {
    // An empty chunk would end the body.
    guard connection.isOpen, !part.isEmpty else { return connection.isOpen }
    if isChunked { connection.write(Bytes(String(part.count, radix: 16) + "\r\n")) }
    connection.write(Bytes(part))
    if isChunked { connection.write(Bytes("\r\n")) }
    if connection.isCongested, connection.isOpen {
      deadline.start(after: limits.requestTimeout)
      // The caller keeps `part` while it waits.
      connection.share?.heldBytes = part.count
      if connection.isOpen { await withCheckedContinuation { writer = $0 } }
      connection.share?.heldBytes = 0
    }
    deadline.start(after: limits.idleTimeout)
    return connection.isOpen
  }

  func finish() {
    deadline.close()
    guard connection.isOpen else { return }
    if isChunked { connection.write(Bytes("0\r\n\r\n")) }
    connection.closeAfterFlush(within: limits.requestTimeout)
  }

  func connectionDrained() { writer.take()?.resume() }

  func connectionClosed() { writer.take()?.resume() }
}
