internal import KVBase
internal import KVLoop

/// Writes a streamed response directly to a connection, which closes at the end of the stream. A
/// long stream thus holds neither a socket pair nor the library's memory.
///
/// All state is confined to the event loop's thread.
package final class ResponseStream: @unchecked Sendable {
  private let connection: Connection
  /// False for HTTP/1.0, in which the end of the connection delimits the body.
  private let isChunked: Bool
  private let limits: HTTPLimits
  private let deadline: LoopTimer
  private var writer: CheckedContinuation<Void, Never>?
  private(set) var isFinished = false

  init(_ response: HTTPResponse, on connection: Connection, isChunked: Bool, limits: HTTPLimits) {
    self.connection = connection
    self.isChunked = isChunked
    self.limits = limits
    connection.idleOutputBytes = HTTPLimits.idleStreamBytes
    deadline = LoopTimer(loop: connection.loop) { connection.close() }
    becameIdle()
    let framing = isChunked ? ("Transfer-Encoding", "chunked") : nil
    connection.write(Bytes(response.closingHead(framing: framing)))
  }

  /// The memory that the producer holds for later parts. It counts against the request budget, so
  /// an increase can close this connection or others.
  package func hold(bytes: Int) { connection.share?.heldBytes = bytes }

  /// Whether the producer must call `drain` before it sends more.
  package var isCongested: Bool { connection.isCongested && connection.isOpen }

  /// Sends the next part of the body. Returns false if the connection has closed.
  @discardableResult package func send(_ part: [UInt8]) -> Bool {
    // An empty chunk would end the body.
    guard connection.isOpen, !part.isEmpty else { return connection.isOpen }
    if isChunked { connection.write(Bytes(String(part.count, radix: 16) + "\r\n")) }
    connection.write(Bytes(part))
    if isChunked { connection.write(Bytes("\r\n")) }
    becameIdle()
    return connection.isOpen
  }

  /// Suspends while the client is not reading. Calls must not overlap.
  package func drain() async {
    guard isCongested else { return }
    deadline.start(after: limits.requestTimeout)
    await suspendTask(if: isCongested) { writer = $0 }
    becameIdle()
  }

  private func becameIdle() {
    limits.allowsEndlessWaits ? deadline.stop() : deadline.start(after: limits.idleTimeout)
  }

  func finish() {
    isFinished = true
    deadline.close()
    guard connection.isOpen else { return }
    if isChunked { connection.write(Bytes("0\r\n\r\n")) }
    connection.closeAfterFlush(within: limits.requestTimeout)
  }

  func connectionDrained() { writer.take()?.resume() }

  func connectionClosed() { writer.take()?.resume() }
}
