package import KVBase

/// One state of a partition, as a candidate for a cut.
package struct CutState: Hashable, Sendable {
  /// The version of the last applied entry.
  package var position: LogIndex
  /// The positions that a cut with this state must reach. That of its own partition is the mark.
  package var needs: [PartitionMark]

  package init(position: LogIndex, needs: [PartitionMark]) {
    self.position = position
    self.needs = needs
  }

  fileprivate var encodedSize: Int { 8 + needs.encodedSize }

  fileprivate func encode(into writer: inout ByteWriter) {
    writer.append(position.rawValue)
    needs.encode(into: &writer)
  }

  fileprivate init(from reader: inout ByteReader) throws(WireError) {
    position = LogIndex(try reader.read(UInt64.self))
    needs = try [PartitionMark](from: &reader)
  }
}

/// A partition's response to a `CutRequest`.
@usableFromInline package struct CutStatus: Hashable, Sendable {
  @usableFromInline package enum Kind: UInt8, Sendable {
    case served = 0
    /// The records are omitted, because a prepared part has locked one of them.
    case locked = 1
    /// The replica has no state at the requested position.
    case lost = 2
    /// The request has no cut, or the partition has not reached `ClusterVersion.sixth`.
    case uncut = 3
  }

  package var kind: Kind
  /// It is empty unless the step has asked for a position.
  package var state = CutState(position: .zero, needs: [])
  /// The further states of the step `list`, each with only the needs that have risen.
  package var later: [CutState] = []
  /// Whether the keyspace has a prepared part.
  package var hasParts = false
  /// Whether the replica keeps a view until the reader releases it.
  package var awaitsRelease = false
  /// If the records have their lifetimes, the elapsed time to which the deadlines refer.
  package var elapsedMilliseconds: UInt64?
  /// See `CutRequest.countsKeys`. It is `nil` unless a `DatabaseSummary` covers all keys.
  package var keyCount: UInt64?

  package init(_ kind: Kind) { self.kind = kind }

  /// The encoded size of `later`, which counts like records towards `Limits.pageBytes`.
  package var pageBytes: Int { later.reduce(0) { $0 + $1.encodedSize } }

  /// Encoding: u8 kind, u8 flags (bit 0: `hasParts`, bit 1: `awaitsRelease`, bit 2: an elapsed time
  /// follows, bit 3: later states follow, bit 4: a key count follows), the state, u64 elapsed time,
  /// u64 key count, and the later states with a u32 count. A state is a u64 position and its needs
  /// with a u32 count.
  package func encode(into writer: inout ByteWriter) {
    writer.append(kind.rawValue)
    var present: UInt8 = (elapsedMilliseconds == nil ? 0 : 4) | (later.isEmpty ? 0 : 8)
    if keyCount != nil { present |= 16 }
    writer.append(UInt8(hasParts ? 1 : 0) | UInt8(awaitsRelease ? 2 : 0) | present)
    state.encode(into: &writer)
    if let elapsedMilliseconds { writer.append(elapsedMilliseconds) }
    if let keyCount { writer.append(keyCount) }
    if !later.isEmpty { writer.append(list: later) { $0.encode(into: &$1) } }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    kind = try reader.readCase(what: "status of a cut")
    let flags = try reader.read(UInt8.self)
    guard flags < 32 else { throw .unknownValue(what: "flags of a cut", value: UInt64(flags)) }
    hasParts = flags & 1 != 0
    awaitsRelease = flags & 2 != 0
    state = try CutState(from: &reader)
    if flags & 4 != 0 { elapsedMilliseconds = try reader.read(UInt64.self) }
    if flags & 16 != 0 { keyCount = try reader.read(UInt64.self) }
    guard flags & 8 != 0 else { return }
    later = try reader.readList(limit: CutLimits.recordedStates, CutState.init(from:))
    guard !later.isEmpty else { throw .invalid("states of a cut: the list is empty") }
  }
}
