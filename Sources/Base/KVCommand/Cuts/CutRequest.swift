package import KVBase

/// Accompanies a multi-get or a scan that reads a *cut*: one position in each partition, at which
/// no transaction is partly visible. See Sources/Storage/KVState/Cuts/README.md.
@usableFromInline package struct CutRequest: Hashable, Sendable {
  @usableFromInline package enum Step: UInt8, Sendable, CaseIterable {
    /// Reads without a cut, for `includesLifetimes`.
    case uncut = 0
    /// Reads the current state, and reports its position.
    case open = 1
    /// Reads the state at `positions`.
    case read = 2
    /// Reports the current position. This step and the following ones read no records.
    case locate = 3
    /// Saves a view before each move of the mark, until `list`.
    case record = 4
    /// Reports the recorded states and the current one.
    case list = 5
    case renew = 6
    case release = 7

    package var readsRecords: Bool { self == .uncut || self == .open || self == .read }
    package var namesPosition: Bool { self == .read || self == .renew }
  }

  /// How long the replica keeps the state for further requests.
  @usableFromInline package enum Hold: UInt8, Sendable {
    /// For a multi-get, whose step `open` claims the state only if its keys are locked.
    case call = 0
    case scan = 1

    package var duration: TimeAmount { self == .scan ? CutLimits.scanHold : CutLimits.callHold }
  }

  /// Keeps the types that every get uses small. Swift 6.3 crashes on a `Boxed` in a value that a
  /// function consumes.
  package final class Shared: Sendable {
    package let value: CutRequest

    package init(_ value: CutRequest) { self.value = value }
  }

  package var step: Step
  package var hold: Hold
  /// A random number that identifies the read's claims.
  package var reader: UInt64
  /// Whether all requests read the state that `open` has read, even after later single-key writes.
  package var savesView = false
  /// Whether the reply has the deadlines and leases of the records.
  package var includesLifetimes = false
  /// Whether a scan of the whole keyspace returns `CutStatus.keyCount` instead of records.
  package var countsKeys: Bool = false
  /// Bit `p % 64` is set for each partition `p` that is read. A reply omits the needs for others.
  package var partitions = UInt64.max
  /// In ascending order of their partitions. If no partition of the cut has a prepared part, only
  /// the positions of the requested partitions are necessary.
  package var positions: [PartitionMark] = []

  package init(_ step: Step, hold: Hold, reader: UInt64) {
    self.step = step
    self.hold = hold
    self.reader = reader
  }

  package static func bit(of partition: PartitionID) -> UInt64 {
    1 << UInt64(partition.rawValue % 64)
  }

  /// Encoding: u8 step, u8 hold, u64 reader, u8 `savesView`, u8 flags (bit 0: `includesLifetimes`,
  /// bit 1: `countsKeys`), u64 `partitions`, and the positions with a u32 count.
  package func encode(into writer: inout ByteWriter) {
    writer.append(step.rawValue)
    writer.append(hold.rawValue)
    writer.append(reader)
    writer.append(savesView)
    writer.append(UInt8(includesLifetimes ? 1 : 0) | UInt8(countsKeys ? 2 : 0))
    writer.append(partitions)
    positions.encode(into: &writer)
  }

  package var encodedSize: Int { 20 + positions.encodedSize }
  package static var largestEncodedSize: Int { 24 + 10 * Limits.partitions }

  package init(from reader: inout ByteReader) throws(WireError) {
    step = try reader.readCase(what: "step of a cut")
    hold = try reader.readCase(what: "hold of a cut")
    self.reader = try reader.read(UInt64.self)
    savesView = try reader.readBool()
    let flags: UInt8 = try reader.read()
    guard flags < 4 else { throw .unknownValue(what: "flags of a cut", value: UInt64(flags)) }
    includesLifetimes = flags & 1 != 0
    countsKeys = flags & 2 != 0
    partitions = try reader.read(UInt64.self)
    positions = try [PartitionMark](from: &reader)
  }
}

/// These lists are in ascending order of their partitions.
extension [PartitionMark] {
  private func index(of partition: PartitionID) -> Int {
    firstPosition(below: count) { self[$0].partition >= partition }
  }

  package func position(of partition: PartitionID) -> LogIndex? {
    let at = index(of: partition)
    return at < count && self[at].partition == partition ? self[at].position : nil
  }

  /// Raises the position of a partition to that of `mark`. Returns whether the list has changed.
  package mutating func raise(to mark: PartitionMark) -> Bool {
    raise(at: index(of: mark.partition), to: mark)
  }

  /// Raises the positions to those of `marks`, in one pass.
  package mutating func raise(to marks: [PartitionMark]) {
    guard !isEmpty else { return self = marks }
    var at = 0
    for mark in marks {
      while at < count, self[at].partition < mark.partition { at += 1 }
      _ = raise(at: at, to: mark)
    }
  }

  private mutating func raise(at: Int, to mark: PartitionMark) -> Bool {
    guard at < count, self[at].partition == mark.partition else {
      insert(mark, at: at)
      return true
    }
    guard self[at].position < mark.position else { return false }
    self[at].position = mark.position
    return true
  }

  var encodedSize: Int { 4 + 10 * count }

  func encode(into writer: inout ByteWriter) { writer.append(list: self) { $0.encode(into: &$1) } }

  init(from reader: inout ByteReader) throws(WireError) {
    self = try reader.readList(limit: Limits.partitions, PartitionMark.init(from:))
    guard indices.dropFirst().allSatisfy({ self[$0 - 1].partition < self[$0].partition }) else {
      throw .invalid("positions of a cut: their partitions are not in ascending order")
    }
  }
}
