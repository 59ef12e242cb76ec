package import KVBase
internal import KVCommand

/// Identifies one of the counts that nodes exchange.
package struct CountKey: Hashable, Sendable {
  enum Kind: UInt8 { case channel, pattern, clients }

  /// The number of connections that have a subscription.
  static let clients = CountKey(kind: .clients, keyspace: "", user: "", name: Bytes())

  let kind: Kind
  /// The subscriber's database. Nodes can give the same keyspace different numbers.
  let keyspace: String
  let user: String
  let name: Bytes

  /// The encoded size of the key and its count.
  var bytes: Int { 11 + keyspace.utf8.count + user.utf8.count + name.count }
}

/// A message by which a node keeps a copy of its subscription counts on another node.
package enum CountMessage: Equatable, Sendable {
  /// The updates of a stream are numbered from 0, and the first one replaces all earlier counts.
  package struct Position: Equatable, Sendable {
    let stream: UInt64
    var sequence: UInt64 = 0
  }

  private enum Kind: UInt8 { case restart, acknowledgement, update }

  /// The sender has no copy of the recipient's counts, and needs a new stream.
  case restart
  case acknowledgement(Position)
  /// The current values of the counts that have changed.
  case update(Position, [CountKey: Int])

  /// Encoding: u8 kind, and except in a restart, u64 stream and u64 sequence. An update ends with
  /// its counts: u8 kind, the keyspace, user and name (each a u16 length and bytes), u32 value.
  package var encoded: Bytes {
    var writer = ByteWriter()
    func begin(_ kind: Kind, _ position: Position) {
      writer.append(kind.rawValue)
      writer.append(position.stream)
      writer.append(position.sequence)
    }
    switch self {
    case .restart: writer.append(Kind.restart.rawValue)
    case .acknowledgement(let position): begin(.acknowledgement, position)
    case .update(let position, let counts):
      begin(.update, position)
      for (key, count) in counts {
        writer.append(key.kind.rawValue)
        writer.append(short: key.keyspace)
        writer.append(short: key.user)
        writer.append(short: key.name)
        writer.append(UInt32(clamping: count))
      }
    }
    return writer.take()
  }

  package init(decoding payload: Bytes) throws(WireError) {
    var reader = ByteReader(payload)
    func position() throws(WireError) -> Position {
      Position(stream: try reader.read(), sequence: try reader.read())
    }
    switch try reader.readCase(what: "kind of count message") as Kind {
    case .restart: self = .restart
    case .acknowledgement: self = .acknowledgement(try position())
    case .update:
      let position = try position()
      var counts: [CountKey: Int] = [:]
      while !reader.isAtEnd {
        let key = CountKey(
          kind: try reader.readCase(what: "kind of count"),
          keyspace: try reader.readText(limit: MapLimits.keyspaceNameBytes, what: "keyspace"),
          user: try reader.readText(limit: AccessLimits.nameBytes, what: "user"),
          name: try reader.readShort(limit: Limits.keyBytes, what: "channel").detached())
        counts[key] = Int(try reader.read(UInt32.self))
      }
      self = .update(position, counts)
    }
    try reader.finish()
  }
}
