/// The properties of a request and its connection that a handler needs to authorize it.
package struct HTTPRequest: Sendable {
  /// The value of the header `Authorization`. It holds a secret, and must not be logged.
  package var authorization: String?
  package var isEncrypted: Bool
  /// Whether the client has a loopback address.
  package var isLoopback: Bool
  /// The client's address.
  package var remote: String
}
