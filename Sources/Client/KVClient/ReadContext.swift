internal import KVBase

/// What a read of an ap keyspace saw of a key, for the write that follows it: that write supersedes
/// what is in it, and nothing else. Opaque; it may be stored, and used by another process.
///
///     let cart = try await client.find("cart/7", options: carts)
///     try await client.put("cart/7", merge(cart.siblings), context: cart.context, options: carts)
public struct ReadContext: Hashable, Sendable, Codable {
  /// For storing it in a form of one's own; up to 16 KiB.
  public let bytes: [UInt8]

  /// One that was stored. What is none is refused by the write that has it, as `invalidArgument`.
  public init(bytes: [UInt8]) { self.bytes = bytes }

  init(_ bytes: Bytes) { self.bytes = bytes.array }
}
