package import KVBase
package import KVClientCore
internal import KVCommand
package import KVLoop

/// Parses the addresses that users write, for the client and for the tools.
extension Endpoint {
  /// Returns `nil` if `text` is malformed. See `init(validating:)`.
  package init?(_ text: String) { try? self.init(validating: text) }

  /// Parses `host:port` or `id=host:port`.
  package init(validating text: String) throws(AddressError) {
    let entry = Self.nodeEntry(text)
    guard entry != nil || !text.contains("=") else {
      throw AddressError("is not ID=HOST:PORT with an ID from 1 to 65535")
    }
    self.init(node: entry?.node, address: try Self.address(entry?.value ?? text))
  }

  /// Splits `1=value` or `n1=value`. Returns `nil` if the ID is not in 1…65535 or the value is
  /// empty.
  package static func nodeEntry(_ text: String) -> (node: NodeID, value: String)? {
    let parts = text.unicodeScalars.split(separator: "=", maxSplits: 1).map { String($0) }
    guard parts.count == 2 else { return nil }
    let name = trimmed(parts[0])
    guard let id = UInt16(name.dropFirst(name.hasPrefix("n") ? 1 : 0)), id > 0 else { return nil }
    return (NodeID(UInt32(id)), parts[1])
  }

  /// Validates a `host:port` at which a node is reached, and returns it without the surrounding
  /// whitespace. The spelling is otherwise kept, because nodes compare addresses as text.
  package static func address(_ text: String) throws(AddressError) -> String {
    let address = trimmed(text)
    guard try HostPort(validating: address).port > 0 else {
      throw AddressError("has port 0, which does not accept connections: choose 1 to 65535")
    }
    guard address.utf8.count <= Limits.addressBytes else {
      throw AddressError("is \(address.utf8.count) bytes long; the limit is \(Limits.addressBytes)")
    }
    return address
  }

  private static func trimmed(_ text: String) -> String {
    var text = text.drop(while: \.isWhitespace)
    while text.last?.isWhitespace == true { text.removeLast() }
    return String(text)
  }
}
