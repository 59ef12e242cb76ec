internal import KVBase

/// The causal context of a read in an ap keyspace that keeps siblings. A write that passes the
/// context supersedes exactly the values that the read saw. The context is opaque; you can store it
/// and use it in another process.
///
///     let cart = try await client.find("cart/7", options: carts)
///     try await client.put("cart/7", merge(cart.siblings), context: cart.context, options: carts)
public struct ReadContext: Hashable, Sendable, Codable {
  /// The serialized context, at most 16 KiB.
  public let bytes: [UInt8]

  /// Restores a context from its serialized form.
  ///
  /// - Parameter bytes: The `bytes` of an earlier context. They are not validated until a write
  ///   uses the context; invalid bytes make that write fail with `invalidArgument`.
  public init(bytes: [UInt8]) { self.bytes = bytes }

  init(_ bytes: Bytes) { self.bytes = bytes.array }
}
