/// Identifies a connection. The driver assigns the IDs of inbound connections, and the core those
/// of outbound ones. IDs are never reused.
@usableFromInline package struct ConnectionID: Hashable, Comparable, Sendable {
  @usableFromInline package var rawValue: UInt64
  @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package static func == (a: Self, b: Self) -> Bool { a.rawValue == b.rawValue }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @inlinable package func hash(into hasher: inout Hasher) { hasher.combine(rawValue) }
}

/// Identifies a client's request and the destination of its reply: a connection and the request's
/// stream on it.
@usableFromInline package struct Caller: Hashable, Sendable {
  @usableFromInline package var connection: ConnectionID
  @usableFromInline package var stream: UInt32

  @inlinable package init(connection: ConnectionID, stream: UInt32) {
    self.connection = connection
    self.stream = stream
  }
}
