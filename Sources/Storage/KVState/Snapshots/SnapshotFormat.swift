package import KVBase
package import KVCommand

/// The header of a snapshot: the group's replicated metadata. It corresponds to `GroupStatus`
/// without the generation number, which is local to each node.
package struct SnapshotHeader: Hashable, Sendable {
  package var progress: GroupProgress
  package var configuration: GroupConfiguration
  package var dropped: KeyspaceIDSet
  package var meta: ClusterMap?
  package var sessionCount: UInt32
}

/// One chunk of a snapshot.
package struct SnapshotChunk: Sendable {
  package var group: GroupID
  /// Index of the last entry that the snapshot includes. `term` is that entry's term.
  package var index: LogIndex
  package var term: Term
  /// The chunk's number, starting at 0.
  package var sequence: UInt32
  /// Chained hash of the preceding chunks. A sender may read the group's state twice and get two
  /// snapshots with the same index and term. This hash prevents the receiver from mixing their
  /// chunks, which `index` and `term` cannot tell apart.
  package var digestBefore: UInt64
  /// Present only in the first chunk.
  package var header: SnapshotHeader?
  package var records: [(suffix: Bytes, value: Bytes)]
  /// Total number of records in the snapshot. Present only in the last chunk.
  package var total: UInt64?
  /// The chained hash of the chunks up to and including this one.
  package var digest: UInt64
}

/// The encoding of a snapshot chunk:
///
/// - u8 version 1, u8 flags (1: has a header, 2: last chunk), u32 group, u64 index, u64 term, u32
///   sequence, u64 digest of the preceding chunks
/// - if there is a header: progress, configuration, dropped keyspaces, flag and cluster map, u32
///   count of sessions
/// - u32 count of records, and for each: u16 length and key suffix, u32 length and value
/// - in the last chunk: u64 count of all records
/// - u64 XXH3-64 of all preceding bytes, seeded with the digest of the preceding chunks. This is
///   also the chained digest through this chunk.
package enum SnapshotFormat {
  package static let formatVersion: UInt8 = 1
  private static let hasHeader: UInt8 = 1
  private static let isLast: UInt8 = 2

  /// Encodes a chunk incrementally as its records are read.
  package struct Writer {
    private var writer: ByteWriter
    private let countOffset: Int
    private let digestBefore: UInt64
    private var count: UInt32 = 0

    package init(
      group: GroupID, index: LogIndex, term: Term, sequence: UInt32, digestBefore: UInt64,
      head: SnapshotHeader?, capacity: Int
    ) {
      writer = ByteWriter(capacity: capacity)
      writer.append(formatVersion)
      writer.append(head == nil ? 0 : hasHeader)
      writer.append(group.rawValue)
      writer.append(index.rawValue)
      writer.append(term.rawValue)
      writer.append(sequence)
      writer.append(digestBefore)
      if let head { SnapshotFormat.encode(head, into: &writer) }
      countOffset = writer.count
      writer.append(UInt32(0))
      self.digestBefore = digestBefore
    }

    /// Appends a record. Returns false and appends nothing if the chunk would exceed `maxBytes`.
    /// The first record is always accepted.
    package mutating func append(suffix: Bytes, value: Bytes, maxBytes: Int) -> Bool {
      guard count == 0 || writer.count + suffix.count + value.count + 22 <= maxBytes else {
        return false
      }
      writer.append(short: suffix)
      writer.append(sized: value)
      count += 1
      return true
    }

    package var recordCount: UInt64 { UInt64(count) }

    /// Returns the encoded chunk and the chained digest through it. Pass `total` only for the last
    /// chunk.
    package mutating func finish(total: UInt64?) -> (bytes: Bytes, digest: UInt64) {
      writer.overwrite(count, at: countOffset)
      if let total {
        writer.overwrite(writer.bytes[1] | isLast, at: 1)
        writer.append(total)
      }
      let digest = unsafe writer.bytes.withUnsafeBytes {
        unsafe XXH3.hash($0, seed: digestBefore)
      }
      writer.append(digest)
      return (writer.take(), digest)
    }
  }

  /// Returns the chained digest stored at the end of a chunk, without verifying it. Returns 0 if
  /// `bytes` is too short to hold one.
  package static func digest(ofChunk bytes: Bytes) -> UInt64 {
    bytes.count < 8 ? 0 : bytes.load(UInt64.self, at: bytes.count - 8)
  }

  package static func decode(_ bytes: Bytes) throws(WireError) -> SnapshotChunk {
    var reader = ByteReader(bytes)
    let format = try reader.read(UInt8.self)
    guard format == formatVersion else {
      throw .unknownValue(what: "snapshot version", value: UInt64(format))
    }
    let flags = try reader.read(UInt8.self)
    guard flags & ~(hasHeader | isLast) == 0 else {
      throw .unknownValue(what: "snapshot flags", value: UInt64(flags))
    }
    var chunk = SnapshotChunk(
      group: GroupID(try reader.read(UInt32.self)), index: LogIndex(try reader.read(UInt64.self)),
      term: Term(try reader.read(UInt64.self)), sequence: try reader.read(UInt32.self),
      digestBefore: try reader.read(UInt64.self), records: [], digest: 0)
    try checkDigest(bytes, &chunk)
    if flags & hasHeader != 0 { chunk.header = try header(from: &reader) }
    let count = try reader.readCount(
      limit: Int(UInt32.max), minimumSize: 6, what: "snapshot records")
    chunk.records.reserveCapacity(count)
    for _ in 0..<count {
      let suffix = try reader.readShort(limit: StateKey.longestSuffix, what: "snapshot key")
      let value = try reader.readSized(limit: maximumValueBytes, what: "snapshot value")
      chunk.records.append((suffix, value))
    }
    if flags & isLast != 0 { chunk.total = try reader.read(UInt64.self) }
    _ = try reader.read(UInt64.self)
    try reader.finish()
    return chunk
  }

  /// Large enough for a record with its header, or a session with all of its results.
  private static var maximumValueBytes: Int { HistoryLimits.valueBytes + 65_536 }

  private static func checkDigest(_ bytes: Bytes, _ chunk: inout SnapshotChunk) throws(WireError) {
    guard bytes.count >= 8 else { throw .truncated(needed: 8, available: bytes.count) }
    let end = bytes.count - 8
    let expected = bytes.load(UInt64.self, at: end)
    let seed = chunk.digestBefore
    let found = unsafe bytes[0..<end].withUnsafeBytes { unsafe XXH3.hash($0, seed: seed) }
    guard found == expected else { throw .checksum(expected: expected, found: found) }
    chunk.digest = found
  }

  package static func encode(_ head: SnapshotHeader, into writer: inout ByteWriter) {
    GroupMetaFormat.encode(head.progress, into: &writer)
    head.configuration.encode(into: &writer)
    GroupMetaFormat.encode(dropped: head.dropped, into: &writer)
    writer.append(head.meta != nil)
    head.meta?.encode(into: &writer)
    writer.append(head.sessionCount)
  }

  private static func header(from reader: inout ByteReader) throws(WireError) -> SnapshotHeader {
    let progress = try GroupMetaFormat.progress(from: &reader)
    let configuration = try GroupConfiguration(from: &reader)
    let dropped = try GroupMetaFormat.dropped(from: &reader)
    let meta = try reader.readBool() ? try ClusterMap(from: &reader) : nil
    return SnapshotHeader(
      progress: progress, configuration: configuration, dropped: dropped, meta: meta,
      sessionCount: try reader.read(UInt32.self))
  }
}

/// The point at which reading a snapshot continues. Encoding: u8 version 1, u32 sequence of the
/// next chunk, u64 number of preceding records, u64 digest of the preceding chunks, then the next
/// chunk's first store key without its prefix (`StateKey.suffix`).
struct SnapshotCursor {
  var sequence: UInt32 = 0
  var recordCount: UInt64 = 0
  var digest: UInt64 = 0
  /// The store key to continue from, without its prefix. Empty at the start of the snapshot.
  var suffix = Bytes()

  init() {}

  init(decoding bytes: Bytes) throws(WireError) {
    guard !bytes.isEmpty else { return }
    var reader = ByteReader(bytes)
    let format = try reader.read(UInt8.self)
    guard format == 1 else { throw .unknownValue(what: "cursor version", value: UInt64(format)) }
    sequence = try reader.read(UInt32.self)
    recordCount = try reader.read(UInt64.self)
    digest = try reader.read(UInt64.self)
    suffix = reader.readRest()
    guard sequence > 0, !suffix.isEmpty else { throw .invalid("snapshot cursor") }
  }

  var encoded: Bytes {
    var writer = ByteWriter(capacity: 21 + suffix.count)
    writer.append(UInt8(1))
    writer.append(sequence)
    writer.append(recordCount)
    writer.append(digest)
    writer.append(raw: suffix)
    return writer.take()
  }
}
