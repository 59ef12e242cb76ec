package import KVBase

/// Determines which expired values the replicas of a partition have purged.
///
/// An anti-entropy commit can carry a purge point: its stable time and a trusted wall time. The
/// point covers the values that were written by the former and had expired by the latter.
///
/// A new point normally covers all that earlier points cover, and replaces them. After the clocks
/// were set back, its wall time is lower, and both points are kept. Purged values then stay purged,
/// and the old wall time does not affect new values. Replicas can add points in any order.
///
/// At cluster version 1, a value's expiry is its write's timestamp plus the time to live, and the
/// value is purged when the stable time T passes that expiry. This rule equals a point with T in
/// both places. A replica stores that point when it applies its version record, so the values that
/// it has purged still count as purged. Timestamps and wall times both count milliseconds since
/// 1970, so the upgrade rewrites no record.
package struct PurgePoints: Hashable, Sendable {
  package struct Point: Hashable, Sendable {
    package var stable: HybridTime
    package var wallTime: HybridTime

    package init(stable: HybridTime, wallTime: HybridTime) {
      self.stable = stable
      self.wallTime = wallTime
    }

    fileprivate func includes(_ other: Point) -> Bool {
      other.stable <= stable && other.wallTime <= wallTime
    }
  }

  /// Maximum number of points. Above this, the oldest is dropped.
  private static let limit = 16

  /// The point with the highest stable time. It is separate so that messages allocate no array.
  package private(set) var last = Point(stable: .zero, wallTime: .zero)
  /// The other points, by ascending stable time and descending wall time.
  private var earlier: [Point] = []

  package init() {}

  package init(stable: HybridTime, wallTime: HybridTime) {
    add(Point(stable: stable, wallTime: wallTime))
  }

  /// The rule of the first cluster version, at which the stable time also serves as the wall time.
  package init(impliedBy stable: HybridTime) { self.init(stable: stable, wallTime: stable) }

  package var isEmpty: Bool { last.stable == .zero }

  package func covers(_ value: VersionedValue) -> Bool {
    value.expiry > .zero && includes(Point(stable: value.version.time, wallTime: value.expiry))
  }

  /// Whether these points cover every value that `other` covers.
  package func includes(_ other: PurgePoints) -> Bool {
    includes(other.last) && other.earlier.allSatisfy { includes($0) }
  }

  private func includes(_ point: Point) -> Bool {
    last.includes(point) || earlier.contains { $0.includes(point) }
  }

  package func union(_ other: PurgePoints) -> PurgePoints {
    var union = self
    for point in other.earlier { union.add(point) }
    union.add(other.last)
    return union
  }

  private mutating func add(_ point: Point) {
    guard point.stable > .zero, !includes(point) else { return }
    if earlier.isEmpty, point.includes(last) {
      last = point
      return
    }
    var all = (earlier + [last]).filter { !point.includes($0) } + [point]
    all.sort { $0.stable < $1.stable }
    last = all.removeLast()
    earlier = all.suffix(Self.limit - 1)
  }

  // MARK: Encoding

  /// Encodes a u8 count, and for each point a u64 stable time and a u64 wall time.
  package func encode(into writer: inout ByteWriter) {
    func append(_ point: Point) {
      writer.append(point.stable.rawValue)
      writer.append(point.wallTime.rawValue)
    }
    writer.append(UInt8(isEmpty ? 0 : earlier.count + 1))
    for point in earlier { append(point) }
    if !isEmpty { append(last) }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    for _ in 0..<(try reader.read(UInt8.self)) {
      let stable = HybridTime(try reader.read(UInt64.self))
      add(Point(stable: stable, wallTime: HybridTime(try reader.read(UInt64.self))))
    }
  }
}
