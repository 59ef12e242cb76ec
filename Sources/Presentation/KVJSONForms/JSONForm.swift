package import KVBase
package import KVClient
package import KVCommand
internal import KVCommandLine

/// The JSON of keys, records and watch events, which `kvctl` and the HTTP API have in common.
package struct JSONForm: Sendable {
  private let isHexadecimal: Bool
  /// Whether the records of a transaction have their expiry time or lease.
  private let showsLifetimes: Bool

  /// Returns the field that marks a held write. The results of other writes lack it.
  package static func members(isHeld: Bool) -> [JSON.Member] {
    isHeld ? [.init("held", .bool(true))] : []
  }

  package init(isHexadecimal: Bool = false, showsLifetimes: Bool) {
    self.isHexadecimal = isHexadecimal
    self.showsLifetimes = showsLifetimes
  }

  /// Returns the fields that represent `bytes` under `name`. See `JSON.members`.
  package func members(_ name: String, _ bytes: Bytes) -> [JSON.Member] {
    isHexadecimal ? [.init(name, .text(bytes.hexadecimal))] : JSON.members(name, bytes)
  }

  package func members(_ key: Bytes, _ record: Record, keysOnly: Bool = false) -> [JSON.Member] {
    members("key", key) + (keysOnly ? [] : members("value", record.value))
      + [.init("version", .unsigned(record.version.rawValue))]
  }

  /// Returns the fields for a value's expiry time, in milliseconds since 1970, or for its lease.
  package func lifetimeMembers(expiry: UInt64?, isLeased: Bool = false) -> [JSON.Member] {
    guard showsLifetimes else { return [] }
    if isLeased { return [.init("leased", .bool(true))] }
    return expiry.map { [.init("expires_at_ms", .unsigned($0))] } ?? []
  }

  package func json(_ event: WatchEvent) -> JSON {
    .object(members(of: event) + [.init("token", .text(event.token.description))])
  }

  /// The members that are the same for all receivers of the event.
  package func members(of event: WatchEvent) -> [JSON.Member] {
    var members = [JSON.Member("event", .text(event.kind.rawValue))]
    if !event.key.isEmpty {
      members += self.members("key", Bytes(event.key))
      if let value = event.value { members += self.members("value", Bytes(value.bytes)) }
      members.append(.init("version", .unsigned(event.version)))
    }
    if event.kind != .listed {
      members.append(.init("partition", .integer(Int64(event.partition))))
    }
    return members
  }
}
