internal import KVBase
package import KVClientCore

/// A record of a session's writes and reads, used for session consistency. A read at level
/// `session` is served by any replica that is at least as up to date as the token. This gives
/// read-your-writes and monotonic reads.
///
///     var session = SessionToken()
///     session.add(try await client.put("color", "blue").receipt)
///     let found = try await client.find("color", consistency: .session(session))
///     session.add(found.receipt)
///
/// One token works for both cp and ap keyspaces. You can serialize a token (with `Codable` or
/// `bytes`) and use it in another process. For ap keyspaces, the token tracks the 256 most
/// recently used keys. Once it has dropped one, a read of any other key needs a majority, or all
/// replicas if a recent write may have reached only a minority.
public struct SessionToken: Hashable, Sendable, Codable {
  package var memory: SessionMemory

  /// Creates an empty token for a new session.
  public init() { memory = SessionMemory() }

  /// Creates a token that contains one write or read.
  ///
  /// - Parameter receipt: The receipt of the write or read.
  public init(_ receipt: Receipt) {
    self.init()
    add(receipt)
  }

  /// Records a write or read, so that later session reads of its key are at least as up to date.
  ///
  /// - Parameter receipt: The receipt of the write or read.
  public mutating func add(_ receipt: Receipt) { receipt.remember(in: &memory) }

  /// The serialized token. Its size is at most 8 KiB plus 24 bytes for each partition used.
  public var bytes: [UInt8] { memory.encoded.array }

  /// Restores a token from its serialized form.
  ///
  /// - Parameter bytes: The `bytes` of an earlier token.
  /// - Throws: A `KVError` of kind `invalidArgument` and outcome `rejected` if `bytes` is not a
  ///   valid token.
  public init(bytes: [UInt8]) throws(KVError) {
    do throws(WireError) {
      memory = try SessionMemory(decoding: Bytes(bytes))
    } catch {
      throw KVError(.rejected, .invalidArgument, "invalid session token: \(error)")
    }
  }

  /// Decodes a token from a single value that contains its `bytes`.
  ///
  /// - Parameter decoder: The decoder to read from.
  /// - Throws: `DecodingError` if the value is not a byte array or not a valid token.
  public init(from decoder: any Decoder) throws {
    let container = try decoder.singleValueContainer()
    do {
      try self.init(bytes: try container.decode([UInt8].self))
    } catch let error as KVError {
      throw DecodingError.dataCorruptedError(in: container, debugDescription: error.message)
    }
  }

  /// Encodes the token's `bytes` as a single value.
  ///
  /// - Parameter encoder: The encoder to write to.
  /// - Throws: Any error that the encoder throws.
  public func encode(to encoder: any Encoder) throws {
    var container = encoder.singleValueContainer()
    try container.encode(bytes)
  }
}
