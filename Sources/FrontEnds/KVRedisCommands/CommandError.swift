internal import KVBase
package import KVRESP

/// An error reply. Clients match on the text, so it is Valkey's wherever Valkey has the error.
package struct CommandError: Error, Hashable, Sendable {
  /// Starts with the error code, such as `ERR`.
  package let message: String

  package init(_ message: String) { self.message = message }

  package var reply: RESPValue { .error(message) }

  package static let syntax = Self("ERR syntax error")
  package static let notAnInteger = Self("ERR value is not an integer or out of range")
  package static let overflow = Self("ERR increment or decrement would overflow")
  package static let invalidCursor = Self("ERR invalid cursor")
  package static let databaseOutOfRange = Self("ERR DB index is out of range")
  package static let keySize = Self("ERR key length must be 1 to \(Limits.keyBytes) bytes")
  package static let valueSize = Self(
    "ERR string exceeds maximum allowed size (\(Limits.valueBytes) bytes)")
  static let notAFloat = Self("ERR value is not a valid float")

  /// `name` is in lower case. That of a subcommand has the form `client|id`.
  package static func arity(_ name: String) -> Self {
    Self("ERR wrong number of arguments for '\(name)' command")
  }
}
