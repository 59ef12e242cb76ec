package import KVBase

/// The versions of one key that a replica has merged or knows to be superseded, stored as timestamp
/// intervals for each coordinating replica. An interval `(after, through]` covers every version
/// that the coordinator assigned to the key in that period, so a thousand writes take no more space
/// than one.
package struct SeenVersions: Hashable, Sendable {
  package struct Interval: Hashable, Sendable {
    /// Exclusive lower bound.
    package let after: HybridTime
    /// Inclusive upper bound, later than `after`.
    package let through: HybridTime

    package init(after: HybridTime, through: HybridTime) {
      precondition(after < through, "version interval (\(after), \(through)] must not be empty")
      self.after = after
      self.through = through
    }
  }

  package struct Row: Hashable, Sendable {
    package let replica: ReplicaID
    /// Sorted by time. Intervals neither overlap nor touch.
    package fileprivate(set) var intervals: [Interval]
  }

  /// Sorted by replica ID.
  package private(set) var rows: [Row] = []

  package init() {}

  package init(_ replica: ReplicaID, after: HybridTime, through: HybridTime) {
    rows = [Row(replica: replica, intervals: [Interval(after: after, through: through)])]
  }

  /// Creates a set that contains exactly these versions.
  package init(_ versions: [Version]) {
    let order = versions.sorted { ($0.replica, $0.time) < ($1.replica, $1.time) }
    for version in order where version.time > .zero {
      if rows.last?.replica != version.replica {
        rows.append(Row(replica: version.replica, intervals: []))
      }
      let before = HybridTime(version.time.rawValue - 1)
      rows[rows.count - 1].intervals.appendCoalescing(
        Interval(after: before, through: version.time))
    }
  }

  package var isEmpty: Bool { rows.isEmpty }

  package func contains(_ version: Version) -> Bool {
    let row = firstPosition(below: rows.count) { rows[$0].replica >= version.replica }
    guard row < rows.count, rows[row].replica == version.replica else { return false }
    let intervals = rows[row].intervals
    let interval = firstPosition(below: intervals.count) { intervals[$0].through >= version.time }
    return interval < intervals.count && intervals[interval].after < version.time
  }

  /// The latest version in the set, or `nil` if the set is empty.
  package var latestVersion: Version? {
    rows.compactMap { row in
      row.intervals.last.map { Version(time: $0.through, replica: row.replica) }
    }.max()
  }

  /// The latest timestamp in the set, or zero if the set is empty.
  package var latest: HybridTime {
    rows.reduce(.zero) { max($0, $1.intervals.last?.through ?? .zero) }
  }

  /// The exclusive lower bound of the earliest interval, or `nil` if the set is empty.
  package var earliest: HybridTime? {
    rows.compactMap { $0.intervals.first?.after }.min()
  }

  package mutating func formUnion(_ other: SeenVersions) {
    guard !other.isEmpty, self != other else { return }
    guard !isEmpty else { return self = other }
    var merged: [Row] = []
    merged.reserveCapacity(max(rows.count, other.rows.count))
    var mine = 0
    var theirs = 0
    while mine < rows.count, theirs < other.rows.count {
      let a = rows[mine]
      let b = other.rows[theirs]
      if a.replica < b.replica {
        merged.append(a)
        mine += 1
      } else if b.replica < a.replica {
        merged.append(b)
        theirs += 1
      } else {
        merged.append(Row(replica: a.replica, intervals: Self.union(a.intervals, b.intervals)))
        mine += 1
        theirs += 1
      }
    }
    rows = merged + rows[mine...] + other.rows[theirs...]
  }

  private static func union(_ a: [Interval], _ b: [Interval]) -> [Interval] {
    guard a != b else { return a }
    var union: [Interval] = []
    union.reserveCapacity(a.count + b.count)
    var mine = 0
    var theirs = 0
    while mine < a.count || theirs < b.count {
      if theirs == b.count || mine < a.count && a[mine].after <= b[theirs].after {
        union.appendCoalescing(a[mine])
        mine += 1
      } else {
        union.appendCoalescing(b[theirs])
        theirs += 1
      }
    }
    return union
  }

  /// Removes the versions at or below the replica's `stableTime`. The replica treats all
  /// such versions as seen, so they need not be stored.
  package mutating func trim(through stableTime: HybridTime) {
    guard !isEmpty, let earliest, earliest < stableTime else { return }
    rows = rows.compactMap { row in
      let left = row.intervals.compactMap { interval -> Interval? in
        guard interval.through > stableTime else { return nil }
        return Interval(after: max(interval.after, stableTime), through: interval.through)
      }
      return left.isEmpty ? nil : Row(replica: row.replica, intervals: left)
    }
  }

  package func trimmed(through stableTime: HybridTime) -> SeenVersions {
    var copy = self
    copy.trim(through: stableTime)
    return copy
  }
}

extension [SeenVersions.Interval] {
  /// Appends an interval that starts no earlier than the last one, and coalesces the two if they
  /// overlap or touch.
  fileprivate mutating func appendCoalescing(_ next: Element) {
    guard let last, next.after <= last.through else { return append(next) }
    if next.through > last.through {
      self[count - 1] = Element(after: last.after, through: next.through)
    }
  }
}

extension SeenVersions {
  /// Number of bytes that `encode` writes.
  package var encodedSize: Int { rows.reduce(4) { $0 + 12 + 16 * $1.intervals.count } }

  /// Encoding: u32 replica count. For each replica: u64 replica ID, u32 interval count. For each
  /// interval: u64 `after`, u64 `through`.
  package func encode(into writer: inout ByteWriter) {
    writer.append(UInt32(rows.count))
    for row in rows {
      writer.append(row.replica.rawValue)
      writer.append(UInt32(row.intervals.count))
      for interval in row.intervals {
        writer.append(interval.after.rawValue)
        writer.append(interval.through.rawValue)
      }
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let count = try reader.readCount(
      limit: Limits.frameBytes, minimumSize: 28, what: "seen versions")
    for _ in 0..<count {
      let replica = ReplicaID(rawValue: try reader.read(UInt64.self))
      guard rows.last.map({ $0.replica < replica }) ?? true else {
        throw .invalid("seen versions: replicas out of order")
      }
      let intervals = try Self.intervals(from: &reader)
      rows.append(Row(replica: replica, intervals: intervals))
    }
  }

  private static func intervals(from reader: inout ByteReader) throws(WireError) -> [Interval] {
    let count = try reader.readCount(
      limit: Limits.frameBytes, minimumSize: 16, what: "seen versions of a replica")
    guard count > 0 else {
      throw .invalid("seen versions: a replica is listed without any version ranges")
    }
    var intervals: [Interval] = []
    intervals.reserveCapacity(count)
    for _ in 0..<count {
      let after = HybridTime(try reader.read(UInt64.self))
      let through = HybridTime(try reader.read(UInt64.self))
      guard after < through, intervals.last.map({ $0.through < after }) ?? true else {
        throw .invalid("seen versions: a version range is empty or out of order")
      }
      intervals.append(Interval(after: after, through: through))
    }
    return intervals
  }
}
