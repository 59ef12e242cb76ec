package import KVBase

/// The consistency level of a read or write. See docs/reference/consistency.md.
@usableFromInline package enum Consistency: UInt8, Sendable, CaseIterable {
  /// Reads the latest value, using ReadIndex or a leader lease depending on the node's
  /// configuration.
  case linearizable = 1
  /// In a cp keyspace, reads the latest value, always using ReadIndex. In an ap keyspace, a read or
  /// write waits for a majority of the replicas.
  case quorum = 2
  /// Reads from any replica that has caught up with the client's session token. In a cp keyspace,
  /// the data is at least as new as the log index in `Request.after`. In an ap keyspace, it is at
  /// least as new as the version in `APRequestOptions.seen`. A token keeps such versions only for
  /// its most recently used keys, and reads the others at `quorum`.
  case session = 3
  /// Reads from any replica. The data may be of any age, unless `Request.maximumAge` is set.
  case stale = 4
  case one = 5
  case all = 6

  package var name: String {
    switch self {
    case .linearizable: "linearizable"
    case .quorum: "quorum"
    case .session: "session"
    case .stale: "stale"
    case .one: "one"
    case .all: "all"
    }
  }

  package init?(name: String) {
    guard let found = Self.allCases.first(where: { $0.name == name }) else { return nil }
    self = found
  }
}

/// Describes how a request to a Raft group was served. Included in the reply.
package struct Receipt: Hashable, Sendable {
  package enum Served: UInt8, Sendable, CaseIterable {
    case commit = 1
    case readIndex = 2
    case lease = 3
    case session = 4
    case stale = 5

    package var name: String {
      switch self {
      case .commit: "commit"
      case .readIndex: "read-index"
      case .lease: "lease"
      case .session: "session"
      case .stale: "stale"
      }
    }
  }

  package var served: Served
  /// The node that served the request.
  package var node: NodeID
  package var group: GroupID
  /// For a read, the value of the `LineageMark` at `index`, or 0 if it is unknown. It is sent only
  /// after a page of a scan.
  package var lineage: UInt32 = 0
  package var term: Term
  /// For a write, its log index. For a read, the applied index at the time it was served.
  package var index: LogIndex
  /// Number of replicas that confirmed the request: the majority for `commit` and `readIndex`,
  /// otherwise 1.
  package var replicas: UInt8
  package var hasSiblings: Bool

  package init(
    served: Served, node: NodeID, group: GroupID, term: Term, index: LogIndex, replicas: UInt8,
    hasSiblings: Bool = false
  ) {
    self.served = served
    self.node = node
    self.group = group
    self.term = term
    self.index = index
    self.replicas = replicas
    self.hasSiblings = hasSiblings
  }

  /// Encoding (27 bytes): u8 served, u32 node, u32 group, u64 term, u64 index, u8 replicas, u8
  /// siblings.
  package func encode(into writer: inout ByteWriter) {
    unsafe writer.append(fixed: 27) { bytes in
      unsafe bytes.storeBytes(of: served.rawValue, as: UInt8.self)
      unsafe bytes.storeBytes(of: node.rawValue.bigEndian, toByteOffset: 1, as: UInt32.self)
      unsafe bytes.storeBytes(of: group.rawValue.bigEndian, toByteOffset: 5, as: UInt32.self)
      unsafe bytes.storeBytes(of: term.rawValue.bigEndian, toByteOffset: 9, as: UInt64.self)
      unsafe bytes.storeBytes(of: index.rawValue.bigEndian, toByteOffset: 17, as: UInt64.self)
      unsafe bytes.storeBytes(of: replicas, toByteOffset: 25, as: UInt8.self)
      unsafe bytes.storeBytes(of: hasSiblings ? 1 : 0, toByteOffset: 26, as: UInt8.self)
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let served: Served = try reader.readCase(what: "serving method")
    self.served = served
    node = NodeID(try reader.read(UInt32.self))
    group = GroupID(try reader.read(UInt32.self))
    term = Term(try reader.read(UInt64.self))
    index = LogIndex(try reader.read(UInt64.self))
    replicas = try reader.read(UInt8.self)
    hasSiblings = try reader.readBool()
  }
}
