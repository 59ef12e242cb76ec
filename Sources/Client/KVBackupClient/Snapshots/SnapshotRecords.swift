package import KVBase
internal import KVClientCore
package import KVCommand
package import KVLeaderless
internal import KVState

/// Merges the runs of a `SnapshotSpool` in key order. A value is read only when it is returned.
package struct SnapshotRecords {
  package enum Content {
    /// The expiry time is in milliseconds since 1970.
    case cp(Record, expiry: UInt64?)
    /// The siblings, of which there is at least one.
    case ap([VersionedValue])
  }

  private struct Cursor {
    /// The part of the run that is not consumed yet. `buffer` has its first bytes.
    var rest: Range<Int>
    let elapsedMilliseconds: UInt64
    var buffer: ByteReader = ByteReader(Bytes())
    var key: Bytes = Bytes()
    var valueBytes: Int = 0
  }

  /// The runs share this memory, but each needs room for one key.
  private static let sharedBufferBytes: Int = 16 << 20

  private let file: (any SpoolFile)?
  private let mode: KeyspaceMode
  private let wallMilliseconds: UInt64
  private let bufferBytes: Int
  private var cursors: [Cursor]
  private var heap: PartitionHeap = PartitionHeap(descending: false)

  init(
    _ runs: [SnapshotSpool.Run], in file: (any SpoolFile)?, mode: KeyspaceMode,
    at wallMilliseconds: UInt64
  ) throws {
    self.file = file
    self.mode = mode
    self.wallMilliseconds = wallMilliseconds
    bufferBytes = Self.sharedBufferBytes / max(16, runs.count)
    cursors = runs.map { Cursor(rest: $0.bytes, elapsedMilliseconds: $0.elapsedMilliseconds) }
    for at in cursors.indices {
      if let key: Bytes = try readKey(of: at) { heap.push(at, at: key) }
    }
  }

  package mutating func next() throws -> (key: Bytes, content: Content)? {
    guard let at: Int = heap.first else { return nil }
    let key: Bytes = cursors[at].key
    let stored: Bytes = try read(cursors[at].valueBytes, of: at)
    heap.advanceFirst(to: try readKey(of: at))
    guard mode == .cp else { return (key, .ap(try APRecord(decoding: stored).live)) }
    let record: Record = try RecordFormat.decode(stored)
    let elapsed: UInt64 = cursors[at].elapsedMilliseconds
    return (key, .cp(record, expiry: record.wallExpiry(elapsed: elapsed, wall: wallMilliseconds)))
  }

  private mutating func readKey(of at: Int) throws -> Bytes? {
    guard !cursors[at].rest.isEmpty else { return nil }
    let lengths: Bytes = try read(6, of: at)
    cursors[at].valueBytes = Int(lengths.load(UInt32.self, at: 2))
    cursors[at].key = try read(Int(lengths.load(UInt16.self, at: 0)), of: at)
    return cursors[at].key
  }

  private mutating func read(_ count: Int, of at: Int) throws -> Bytes {
    let rest: Range<Int> = cursors[at].rest
    if cursors[at].buffer.remaining < count {
      let bytes: [UInt8] = try file?.read(rest.prefix(max(count, bufferBytes))) ?? []
      cursors[at].buffer = ByteReader(Bytes(bytes))
    }
    cursors[at].rest = rest.dropFirst(count)
    return try cursors[at].buffer.read(count: count)
  }
}
