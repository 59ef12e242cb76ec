import KVBase
import KVCommand
import KVWire

/// Simulates a buggy client that reuses sequence numbers.
///
/// Along with a client's request, it sends a different command with the same client ID and sequence
/// number. The command that is applied first takes effect. The other must be refused and must not
/// receive the first one's result.
enum Misuse {
  /// Bit set in the stream ID of these extra requests, so that they use streams that no real client
  /// uses.
  static let streams: UInt32 = 1 << 31

  /// Returns a copy of the request that writes a different key of the same partition, or `nil` if
  /// the request does not mutate a text key. No client reads the new key.
  static func request(beside payload: Bytes) -> Bytes? {
    guard var request = try? Request(decoding: payload),
      case .mutate(let command, _) = request.body,
      case .mutate(let keyspace, let key, _) = command.body, let text = key.text
    else { return nil }
    let other = Command(
      session: command.session,
      body: .mutate(
        keyspace: keyspace, key: Bytes("misuse{\(text)}"), .put(value: "misuse")))
    var encoded = ByteWriter()
    other.encode(into: &encoded)
    request.body = .mutate(other, encoded: encoded.take())
    var writer = ByteWriter()
    request.encode(into: &writer)
    return writer.take()
  }
}
