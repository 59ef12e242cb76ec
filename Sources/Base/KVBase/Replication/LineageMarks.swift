/// States that a group's lineage has the mark `value` at a log index.
///
/// After a restore from copies, a group uses log indexes and terms for a second time. The mark
/// tells the two lineages apart. It is taken from the digest of all entries, at a term's first
/// entry and at its first command. A restore begins a term, and a command carries the time of day.
package struct LineageMark: Hashable, Sendable {
  package var index: LogIndex
  /// 0 before `ClusterVersion.third`.
  package var value: UInt32

  package init(_ value: UInt32, at index: LogIndex) {
    self.index = index
    self.value = value
  }

  package static var encodedSize: Int { 12 }

  /// Encoding: u64 index, u32 value.
  package func encode(into writer: inout ByteWriter) {
    writer.append(index.rawValue)
    writer.append(value)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    index = LogIndex(try reader.read(UInt64.self))
    value = try reader.read(UInt32.self)
  }
}

/// The marks of a range of a group's log. Each holds from its index until the next one.
package struct LineageMarks: Hashable, Sendable {
  /// Maximum number of marks. A node's feed then forgets the oldest, and the changes under it.
  package static var limit: Int { 256 }

  /// In ascending order of index.
  package private(set) var all: [LineageMark] = []

  package init() {}

  /// Returns 0 for an index before the first mark.
  package func value(at index: LogIndex) -> UInt32 { all.last { $0.index <= index }?.value ?? 0 }

  package mutating func append(_ mark: LineageMark) { all.append(mark) }

  /// Keeps only the marks that hold at `index` or later.
  package mutating func remove(before index: LogIndex) {
    if let first = all.lastIndex(where: { $0.index <= index }), first > 0 { all.removeFirst(first) }
  }

  /// Returns the marks that hold for some index in `range`.
  package func covering(_ range: ClosedRange<LogIndex>) -> LineageMarks {
    var marks = self
    marks.remove(before: range.lowerBound)
    while (marks.all.last?.index ?? .zero) > range.upperBound { marks.all.removeLast() }
    return marks
  }

  /// Encoding: u32 count, marks.
  package func encode(into writer: inout ByteWriter) {
    writer.append(UInt32(all.count))
    for mark in all { mark.encode(into: &writer) }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let size = LineageMark.encodedSize
    for _ in 0..<(try reader.readCount(limit: Self.limit, minimumSize: size, what: "marks")) {
      all.append(try LineageMark(from: &reader))
    }
  }
}
