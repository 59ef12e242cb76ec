internal import KVBase
package import KVClientCore

/// What a session has written and read. A read at level `session` with it is answered by any
/// replica that has at least that: the session reads its own writes, and never goes back in time.
///
///     var session = SessionToken()
///     session.add(try await client.put("color", "blue").receipt)
///     let found = try await client.find("color", consistency: .session(session))
///     session.add(found.receipt)
///
/// It serves keyspaces of both modes, may be stored (`Codable`, or `bytes`), and go to another
/// process. Of ap keyspaces it remembers the 256 keys used last.
public struct SessionToken: Hashable, Sendable, Codable {
  package var memory: SessionMemory

  /// Of a session that has seen nothing.
  public init() { memory = SessionMemory() }

  /// Of a session that has seen what `receipt` speaks of.
  public init(_ receipt: Receipt) {
    self.init()
    add(receipt)
  }

  /// The session has written or read this.
  public mutating func add(_ receipt: Receipt) { receipt.remember(in: &memory) }

  /// For storing it in a form of one's own; up to 8 KiB, and 12 bytes for each partition used.
  public var bytes: [UInt8] { memory.encoded.array }

  /// One that was stored. Throws `invalidArgument` where the bytes are none.
  public init(bytes: [UInt8]) throws(KVError) {
    do throws(WireError) {
      memory = try SessionMemory(decoding: Bytes(bytes))
    } catch {
      throw KVError(.rejected, .invalidArgument, "that is no session token: \(error)")
    }
  }

  /// The bytes, as one value.
  public init(from decoder: any Decoder) throws {
    let container = try decoder.singleValueContainer()
    do {
      try self.init(bytes: try container.decode([UInt8].self))
    } catch let error as KVError {
      throw DecodingError.dataCorruptedError(in: container, debugDescription: error.message)
    }
  }

  /// The bytes, as one value.
  public func encode(to encoder: any Encoder) throws {
    var container = encoder.singleValueContainer()
    try container.encode(bytes)
  }
}
