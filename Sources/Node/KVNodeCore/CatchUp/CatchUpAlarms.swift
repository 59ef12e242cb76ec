package import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVNodeContract

extension Alarm.Kind {
  package static var replicasBehind: Self { Self("replicas_behind") }
  package static var writesSlowed: Self { Self("writes_slowed") }
  package static var snapshotSpace: Self { Self("snapshot_space") }
}

/// Follows the progress of this node's voters from the moment at which the first one is behind
/// until the last one has caught up, and describes it for operators.
struct CatchUpAlarms: Sendable {
  private struct Replica: Sendable {
    /// The largest number of entries that it has lacked.
    var mostEntries: Int = 1
    /// The size of its outdated state, which predicts that of a snapshot.
    var bytes: Int
  }

  /// An ordinary restart catches up within this time, and raises no alarm.
  private static let delay: TimeAmount = .seconds(2)

  private var since: Instant?
  /// Used only for lookups.
  private var replicas: [GroupID: Replica] = [:]
  private var totalBytes: Int = 0
  private var progress: Alarm?

  mutating func update(_ behind: [(group: GroupID, entries: Int)], _ disk: DiskUsage, now: Instant)
  {
    guard !behind.isEmpty else {
      if since != nil { self = CatchUpAlarms() }
      return
    }
    var remaining = 0.0
    for (group, entries) in behind {
      var replica = replicas[group] ?? Replica(bytes: max(1 << 20, disk.replicas[group]))
      replica.mostEntries = max(replica.mostEntries, entries)
      if replicas.updateValue(replica, forKey: group) == nil { totalBytes += replica.bytes }
      let bytes = Double(replica.bytes)
      let ofLog = bytes * Double(entries) / Double(replica.mostEntries)
      remaining += min(ofLog, max(bytes / 100, bytes - Double(disk.incoming[group])))
    }
    let began = since ?? now
    since = began
    guard now - began >= Self.delay else { return }
    let done = 1 - remaining / Double(totalBytes)
    var estimate = "no estimate yet"
    if done >= 0.01 {
      let seconds = Int(Double((now - began).milliseconds) / 1000 * (1 - done) / done) + 1
      estimate = "about \(seconds < 120 ? "\(seconds) s" : "\(seconds / 60) min") left"
    }
    let subject = behind.count == 1 ? "1 replica lacks" : "\(behind.count) replicas lack"
    let entries = behind.reduce(0) { $0 + min($1.entries, 1 << 48) }
    progress = Alarm(
      .replicasBehind,
      "catching up: \(subject) \(entries) entries; \(Int(done * 100)) % done, \(estimate); "
        + "keep the other nodes running")
  }

  func all(_ demand: CatchUpDemand, _ disk: DiskStatus, _ map: ClusterMap) -> [Alarm] {
    var alarms = progress.map { [$0] } ?? []
    if let rate = demand.writeRate {
      let text =
        "writes are limited to \(rate >> 10) KiB/s, so that a snapshot transfer can end; speed it "
        + "up with 'kvctl moves limit --rate'"
      alarms.append(Alarm(.writesSlowed, text))
    }
    if let spare = disk.spareBytes, disk.replicas.largest > spare, !disk.isFull,
      map.members.count > 1, map.replication > 1
    {
      let effect = map.version >= .fifth ? "must discard its state to" : "cannot"
      let text =
        "no disk space for a snapshot: the largest partition has \(disk.replicas.largest >> 20) "
        + "MiB, and \(spare >> 20) MiB are free above the reserve; after a long absence, this "
        + "replica \(effect) catch up; add disk space"
      alarms.append(Alarm(.snapshotSpace, text))
    }
    return alarms
  }
}
