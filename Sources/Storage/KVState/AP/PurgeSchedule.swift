internal import KVBase
internal import KVLeaderless

/// Tracks when the next tombstone or expiring value of each keyspace is due to be purged. A due
/// record is invisible to readers and can be removed from the store.
///
/// The store has a *purge index* with one row for each such record, ordered by keyspace and time. A
/// record can be overwritten without its index row being removed, so the record is checked again
/// before it is purged.
struct PurgeSchedule {
  /// The clock that makes a row due. Each keyspace's index has one section per clock, selected by
  /// the top bit of the row's time.
  enum Section: Sendable {
    /// Tombstones, and expiring values that were written at the first cluster version.
    case stableTime
    /// Expiring values, which wait for a purge point.
    case wallTime

    private static let bit: UInt64 = 1 << 63

    init(of rowTime: HybridTime) { self = rowTime.rawValue < Self.bit ? .stableTime : .wallTime }

    func rowTime(_ time: HybridTime) -> HybridTime {
      HybridTime(min(time.rawValue, Self.bit - 1) | (self == .wallTime ? Self.bit : 0))
    }

    static func time(of rowTime: HybridTime) -> HybridTime { HybridTime(rowTime.rawValue & ~bit) }

    /// The section's rows are due up to this row time.
    func dueThrough(_ progress: APProgress) -> HybridTime {
      rowTime(self == .stableTime ? progress.stable : progress.expiredThrough)
    }
  }

  struct Next: Sendable {
    var keyspace: KeyspaceID
    /// This section of the keyspace's index has no row before this row time and `key`.
    var time: HybridTime
    /// Records that expire together share a time. Without the key, each task would have to scan
    /// past the rows that earlier tasks have deleted.
    var key: Bytes = Bytes()

    var section: Section { Section(of: time) }

    fileprivate func isDue(_ progress: APProgress) -> Bool { time <= section.dueThrough(progress) }
  }

  /// Sorted by keyspace and time, with at most one element per section.
  private var next: [Next] = []
  /// The rows that the next task may purge. It is 0 while the partition waits in the `PurgeQueue`.
  var allowance: Int = .max
  /// The rows to purge in addition to those of a turn. During a backlog, each write that schedules
  /// a purge adds two, so that purging outpaces the writers.
  var credit: Int = 0

  init() {}

  init<View: StateView>(of key: StateKey, from view: View) throws(StorageError) {
    var from: Bytes? = key.start(of: .due)
    while let start = from {
      let found = try Self.first(from: start, to: key.start(of: .held), view)
      if let found { note(found.keyspace, found.time) }
      from = found.map {
        $0.section == .wallTime
          ? key.due($0.keyspace).to : key.due($0.keyspace, Section.wallTime.rowTime(.zero), Bytes())
      }
    }
  }

  /// Returns the keyspace and due time of the first entry in this range of the store's purge index.
  static func first<View: StateView>(
    from: Bytes, to: Bytes, _ view: View
  ) throws(StorageError) -> Next? {
    var found: Result<Next, WireError>?
    try view.scan(from: from, to: to, descending: false) { row, _ in
      do throws(WireError) {
        let (name, time) = try StateKey.due(inSuffix: StateKey.suffix(of: row))
        found = .success(Next(keyspace: name.keyspace, time: time))
      } catch {
        found = .failure(error)
      }
      return false
    }
    switch found {
    case .success(let next): return next
    case .failure(let error): throw .damaged("damaged row in the purge index: \(error)")
    case nil: return nil
    }
  }

  mutating func note(_ keyspace: KeyspaceID, _ time: HybridTime, key: Bytes = Bytes()) {
    let section = Section(of: time)
    let start = (keyspace, section.rowTime(.zero))
    let at = next.firstIndex { ($0.keyspace, $0.time) >= start } ?? next.count
    if at < next.count, next[at].keyspace == keyspace, next[at].section == section {
      guard (time, key) < (next[at].time, next[at].key) else { return }
      next[at] = Next(keyspace: keyspace, time: time, key: key)
    } else {
      next.insert(Next(keyspace: keyspace, time: time, key: key), at: at)
    }
  }

  func earliest(by section: Section) -> HybridTime? {
    next.lazy.filter { $0.section == section }.map { Section.time(of: $0.time) }.min()
  }

  func hasBacklog(_ progress: APProgress) -> Bool { next.contains { $0.isDue(progress) } }

  func isAnyDue(_ progress: APProgress) -> Bool { allowance > 0 && hasBacklog(progress) }

  /// Lets the next task purge `rows` and the credit.
  mutating func allow(_ rows: Int, upTo limit: Int) {
    allowance = min(rows + credit, limit)
    credit -= min(credit, allowance)
  }

  /// Removes and returns the sections that may have due records.
  mutating func takeDue(_ progress: APProgress) -> [Next] {
    guard allowance > 0 else { return [] }
    let due = next.filter { $0.isDue(progress) }
    next.removeAll { $0.isDue(progress) }
    return due
  }

  mutating func drop(_ keyspace: KeyspaceID) { next.removeAll { $0.keyspace == keyspace } }
}
