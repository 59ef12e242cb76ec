internal import KVBase

/// The limits of one request. A request that exceeds one is a protocol error.
package struct RESPLimits: Sendable {
  /// Maximum number of arguments, including the command's name.
  package var arguments: Int
  /// Maximum total bytes of the arguments.
  package var requestBytes: Int
  /// Maximum bytes of an inline command, including its line break.
  package var inlineBytes: Int

  package init(arguments: Int, requestBytes: Int, inlineBytes: Int) {
    self.arguments = arguments
    self.requestBytes = requestBytes
    self.inlineBytes = inlineBytes
  }

  /// These exceed the store's limits, so that a value that is somewhat too large gets an ordinary
  /// error and the connection stays open.
  package static let standard = RESPLimits(
    arguments: 65_536, requestBytes: 2 * Limits.frameBytes, inlineBytes: 64 << 10)

  /// Applies until a client has authenticated.
  package static let unauthenticated = RESPLimits(
    arguments: 10, requestBytes: 16 << 10, inlineBytes: 16 << 10)

  /// Maximum bytes of a line that gives a length, including its line break.
  static var lengthLineBytes: Int { 24 }
}
