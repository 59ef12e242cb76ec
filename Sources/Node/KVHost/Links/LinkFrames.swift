internal import KVBase
internal import KVNodeContract
internal import KVWire

/// Helpers that queue link-level frames, for both inbound and outbound connections.
extension NodeOutputs {
  mutating func send(_ hello: Hello, on connection: ConnectionID) {
    var writer = ByteWriter()
    hello.encode(into: &writer)
    send(.hello, stream: 0, writer.take(), on: connection)
  }

  mutating func send(_ goaway: Goaway, on connection: ConnectionID) {
    var writer = ByteWriter()
    goaway.encode(into: &writer)
    send(.goaway, stream: 0, writer.take(), on: connection)
  }

  mutating func sendPing(on connection: ConnectionID) {
    send(.ping, stream: 0, Bytes(), on: connection)
  }

  mutating func send(_ type: FrameType, number: UInt64, on connection: ConnectionID) {
    var writer = ByteWriter()
    writer.append(number)
    send(type, stream: 0, writer.take(), on: connection)
  }

  mutating func sendGossip(_ payload: Bytes, on connection: ConnectionID) {
    send(.gossip, stream: 0, payload, on: connection)
  }

  /// Replies to a PING with a PONG that has the same payload and stream.
  mutating func sendPong(to ping: Frame, on connection: ConnectionID) {
    send(.pong, stream: ping.stream, ping.payload, on: connection)
  }

  private mutating func send(
    _ type: FrameType, stream: UInt32, _ payload: Bytes, on connection: ConnectionID
  ) {
    frames.append(
      LinkFrame(connection: connection, type: type, stream: stream, payload: payload))
  }

  /// Sends GOAWAY and closes the connection after the frame has been sent.
  mutating func close(_ connection: ConnectionID, saying goaway: Goaway) {
    send(goaway, on: connection)
    connections.append(.closeWhenSent(connection))
  }
}
