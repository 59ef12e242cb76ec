internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// A record that `ApplyBatch` can encode later.
protocol BatchRow {
  var encodedSize: Int { get }
  /// Encodes the record except for its trailing value, and returns that value.
  func encodeHeader(into writer: inout ByteWriter) -> Bytes
}

extension APRecord: BatchRow {}

extension Record: BatchRow {
  var encodedSize: Int { RecordFormat.headerSize(of: self) + value.count }

  func encodeHeader(into writer: inout ByteWriter) -> Bytes {
    RecordFormat.appendHeader(of: self, to: &writer)
    return value
  }
}

/// The store batch of one apply call, with a bound on its work.
///
/// The size of the log entries is not such a bound: a two-byte append or sibling rewrites its whole
/// record. Such records are passed to `rewrite`, which writes each key once per batch. The applier
/// starts no further entry once the batch `isFull`.
struct ApplyBatch<Row: BatchRow>: StateBatch {
  /// See `ReplicaLimits.batchBytes`.
  var byteLimit = Int.max
  private var base = MemoryBatch()
  /// The records to encode when the batch is written. `row` is `nil` after a later change to `key`.
  private var rewritten: [(key: Bytes, row: Row?)] = []
  /// Positions in `rewritten`. Used only for lookups, never iterated.
  private var positions: [Bytes: Int] = [:]
  private var header = ByteWriter(capacity: 64)
  private var writtenBytes = 0
  private var readBytes = 0
  /// Bytes of the rewritten records that later changes replaced. They were at most copied in
  /// memory, so they count at a sixteenth of their size.
  private var replacedBytes = 0
  private var isClosed = false

  init() {}

  var isEmpty: Bool { base.isEmpty && rewritten.isEmpty }

  var isFull: Bool {
    max(writtenBytes, readBytes, replacedBytes / 16) >= byteLimit
      && !StateFault.batchesUnbounded.isPlanted || isClosed
  }

  /// Makes the current entry the last one of the batch.
  mutating func close() { isClosed = true }

  /// Counts stored records that an entry has read. The batch may keep their buffers alive.
  mutating func noteRead(bytes: Int) { readBytes += bytes }

  /// Writes a record that is no larger than its log entry. This is cheaper than `rewrite`.
  mutating func put(key: Bytes, _ row: Row) {
    header.removeAll()
    let value = row.encodeHeader(into: &header)
    put(key: key, header: Bytes(header.bytes), value: value)
  }

  /// Writes a record at the end of the batch, unless a later change replaces it.
  mutating func rewrite(key: Bytes, _ row: Row) {
    writtenBytes += key.count + row.encodedSize
    if let at = positions[key] {
      discard(at)
      rewritten[at].row = row
    } else {
      let key = key.detached()
      positions[key] = rewritten.count
      rewritten.append((key, row))
    }
  }

  mutating func put(key: Bytes, header: Bytes, value: Bytes) {
    discard(key)
    writtenBytes += key.count + header.count + value.count
    base.put(key: key, header: header, value: value)
  }

  mutating func delete(key: Bytes) {
    discard(key)
    writtenBytes += key.count
    base.delete(key: key)
  }

  mutating func deleteRange(from: Bytes, to: Bytes) {
    for at in rewritten.indices where from <= rewritten[at].key && rewritten[at].key < to {
      discard(at)
    }
    base.deleteRange(from: from, to: to)
  }

  private mutating func discard(_ key: Bytes) {
    if !positions.isEmpty, let at = positions[key] { discard(at) }
  }

  private mutating func discard(_ at: Int) {
    guard let row = rewritten[at].row else { return }
    writtenBytes -= rewritten[at].key.count + row.encodedSize
    replacedBytes += row.encodedSize
    rewritten[at].row = nil
  }

  mutating func write(to store: some StateStore) throws(StorageError) {
    if !rewritten.isEmpty { addRewrittenRows() }
    try store.write(&base)
  }

  /// Inlining would make every batch look up the metadata of the rows' type.
  @inline(never) private mutating func addRewrittenRows() {
    for case (let key, let row?) in rewritten {
      header.removeAll()
      let value = row.encodeHeader(into: &header)
      base.put(key: key, header: Bytes(header.bytes), value: value)
    }
  }

  mutating func removeAll() {
    base.removeAll()
    writtenBytes = 0
    readBytes = 0
    replacedBytes = 0
    isClosed = false
    guard !rewritten.isEmpty else { return }
    rewritten.empty()
    positions.removeAll(keepingCapacity: positions.count < 4096)
  }
}
