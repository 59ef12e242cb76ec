package import KVBase
package import KVCommand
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
  static let wrongType = Self("WRONGTYPE Operation against a key holding the wrong kind of value")
  package static let crossSlot = Self(
    "CROSSSLOT the keys are in several partitions of a sharded keyspace, so the operation cannot be"
      + " atomic; give them the same hash tag, as in '{user1}:a' and '{user1}:b', or use a pinned"
      + " keyspace")
  static let usedBySaga = Self("TRYAGAIN a saga is using the key; wait for the saga to end")
  static let readOnlyCall = Self("ERR a call without a client session cannot write")
  static let tooMuchWork = Self(
    "ERR the command or script needs too much work; use a smaller range, fewer calls, or a command"
      + " of the SCAN family")
  static let messagesTooLarge = Self(
    "ERR too many messages: one script or transaction can publish"
      + " \(RedisCallLimits.writtenBytes >> 10) KiB; nothing was changed")
  static let stillCounting = Self("TRYAGAIN the keys of this database are still being counted")

  package static func denied(_ permission: Grant.Permission, _ key: Bytes, user: String) -> Self {
    let subject = key.isEmpty ? "all keys" : "the key '\(key.excerpt())'"
    return Self(
      "NOPERM permission denied: the user '\(user)' may not \(permission) \(subject);"
        + " 'kvctl whoami' lists the user's roles and grants")
  }

  /// `name` is in lower case. That of a subcommand has the form `client|id`.
  package static func arity(_ name: String) -> Self {
    Self("ERR wrong number of arguments for '\(name)' command")
  }
}
