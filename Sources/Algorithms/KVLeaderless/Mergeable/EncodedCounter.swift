internal import KVBase

/// The bytes of a `MergeableCounter`, as a collection of its runs. It answers the questions that
/// every write asks several times, without the allocation of decoding.
///
/// Encoding: u64 timestamp of the delete, the base, and then the runs. A run is its u64 end, its
/// u64 replica ID, and its added and its deleted total. The base and each total are a u64 timestamp
/// and a 128-bit sum, of which the low half comes first. An empty counter has no bytes.
struct EncodedCounter: RandomAccessCollection {
  private static var headerSize: Int { 32 }
  private static var runSize: Int { 64 }

  private let bytes: Bytes

  init(validated bytes: Bytes) { self.bytes = bytes }

  init(_ counter: MergeableCounter) {
    var writer = ByteWriter(capacity: Self.headerSize + counter.runs.count * Self.runSize)
    func append(_ total: MergeableCounter.Total) {
      writer.append(total.through.rawValue)
      writer.append(UInt64(truncatingIfNeeded: total.sum))
      writer.append(UInt64(truncatingIfNeeded: total.sum >> 64))
    }
    writer.append(counter.deletedAt.rawValue)
    append(counter.base)
    for run in counter.runs {
      writer.append(run.end.rawValue)
      writer.append(run.replica.rawValue)
      append(run.added)
      append(run.deleted)
    }
    bytes = writer.take()
  }

  /// Validates an encoded counter, and returns the `live` values of its record.
  static func live(decoding bytes: Bytes) throws(WireError) -> [VersionedValue] {
    guard !bytes.isEmpty else { return [] }
    guard bytes.count % runSize == headerSize else { throw .invalid("counter: wrong length") }
    let runs = EncodedCounter(validated: bytes)
    let live: [VersionedValue] = runs.live
    guard live[0].version.time > .zero,
      runs.indices.dropFirst().allSatisfy({ runs[$0 - 1].id < runs[$0].id })
    else { throw .invalid("counter: no timestamp, or runs out of order") }
    return live
  }

  /// The record's only value, whose version has the latest timestamp of any write.
  var live: [VersionedValue] {
    let latest: HybridTime = MergeableCounter.latest(base, deletedAt, self)
    return [VersionedValue(Version(time: latest, replica: ReplicaID(rawValue: 0)), bytes)]
  }

  var deletedAt: HybridTime { time(at: 0) }
  var base: MergeableCounter.Total { total(at: 8) }
  var exists: Bool { MergeableCounter.exists(base, self) }

  func needsFolding(through stableTime: HybridTime) -> Bool {
    deletedAt > .zero && deletedAt <= stableTime || contains { $0.isDue(at: stableTime) }
  }

  var startIndex: Int { 0 }
  var endIndex: Int { bytes.count / Self.runSize }

  @inline(__always) subscript(position: Int) -> MergeableCounter.Run {
    let at: Int = Self.headerSize + position * Self.runSize
    return MergeableCounter.Run(
      end: time(at: at), replica: ReplicaID(rawValue: bytes.load(UInt64.self, at: at + 8)),
      added: total(at: at + 16), deleted: total(at: at + 40))
  }

  private func time(at: Int) -> HybridTime { HybridTime(bytes.load(UInt64.self, at: at)) }

  private func total(at: Int) -> MergeableCounter.Total {
    let high = Int128(truncatingIfNeeded: bytes.load(UInt64.self, at: at + 16))
    return MergeableCounter.Total(
      through: time(at: at), sum: high &<< 64 | Int128(bytes.load(UInt64.self, at: at + 8)))
  }
}
