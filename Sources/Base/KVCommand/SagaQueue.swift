package import KVBase

/// The sagas that wait for the same kind of event.
package struct SagaQueue: Hashable, Comparable, Sendable {
  package enum Kind: UInt8, Sendable {
    case task = 1
    case signal = 2
    /// The sagas have conflicted with others too often, and wait for their next attempt.
    case pause = 3
  }

  package static var nameBytes: Int { 128 }

  package var kind: Kind
  /// The keyspace whose grants apply.
  package var keyspace: KeyspaceID
  /// The name of a task queue or of a signal's step. A pause has none.
  package var name: Bytes

  package init(_ kind: Kind, _ keyspace: KeyspaceID, _ name: Bytes) {
    self.kind = kind
    self.keyspace = keyspace
    self.name = name
  }

  /// The key on which the starter of a saga needs a grant, if this is a task queue.
  package var submitKey: Bytes { Bytes(Array("tasks/".utf8) + name.array + Array("/submit".utf8)) }

  /// The key on which a worker or the sender of a signal needs a grant.
  package var workKey: Bytes {
    guard kind == .task else { return Bytes(Array("signals/".utf8) + name.array) }
    return Bytes(Array("tasks/".utf8) + name.array + Array("/work".utf8))
  }

  package static func < (a: Self, b: Self) -> Bool {
    (a.kind.rawValue, a.keyspace, a.name) < (b.kind.rawValue, b.keyspace, b.name)
  }

  /// Returns the rule that the name of a task queue or of a result's field breaks, if any.
  package static func problem(withName name: String) -> String? {
    guard KeyspaceDescriptor.problem(withName: name) != nil else {
      return problem(withPathSegment: name)
    }
    return "the name must consist of 1 to \(MapLimits.keyspaceNameBytes) letters, digits, '-', "
      + "'_' or '.'"
  }

  /// The HTTP API has queues and signals in its paths, from which clients remove dot segments.
  package static func problem(withPathSegment name: String) -> String? {
    name == "." || name == ".." ? "the name must not be '.' or '..'" : nil
  }

  /// Encoding: u8 kind, u32 keyspace, name (short string).
  package func encode(into writer: inout ByteWriter) {
    writer.append(kind.rawValue)
    writer.append(keyspace.rawValue)
    writer.append(short: name)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    kind = try reader.readCase(what: "kind of a saga queue")
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    name = try reader.readShort(limit: Self.nameBytes, what: "queue name").detached()
  }
}
