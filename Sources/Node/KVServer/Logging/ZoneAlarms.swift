internal import KVBase
internal import KVCommand
internal import KVMoves
internal import KVText

/// Raises one node's alarms about zones.
struct ZoneAlarms {
  private let node: NodeID
  private let givenZone: String
  private var epoch = Epoch(0)
  private var leadsMeta = false
  private var logged: [Alarm.Kind] = []
  private(set) var alarms: [Alarm] = []

  /// - Parameter givenZone: The zone in the node's settings, which may be empty.
  init(node: NodeID, givenZone: String) {
    self.node = node
    self.givenZone = givenZone
  }

  /// - Parameter leadsMeta: Only the meta group's leader reports misplaced groups, so that a
  ///   cluster has one such alarm.
  mutating func update(_ map: ClusterMap, leadsMeta: Bool) {
    guard map.epoch != epoch || leadsMeta != self.leadsMeta else { return }
    epoch = map.epoch
    self.leadsMeta = leadsMeta
    alarms = [mismatch(in: map), leadsMeta ? Self.spread(in: map) : nil].compactMap { $0 }
  }

  /// Returns a log line for each alarm that has started since the last call.
  mutating func takeWarnings() -> [String] {
    defer { logged = alarms.map(\.kind) }
    return alarms.filter { !logged.contains($0.kind) }.map { "warning: \($0.message)" }
  }

  private func mismatch(in map: ClusterMap) -> Alarm? {
    guard !givenZone.isEmpty, let zone = map.member(node)?.zone, zone != givenZone else {
      return nil
    }
    let recorded = zone.isEmpty ? "no zone" : "zone \(zone.escaped)"
    let command = Shell.command("kvctl members zone", ["\(node.rawValue)", givenZone])
    return Alarm(
      .zoneMismatch,
      "this node was started with zone \(givenZone.escaped), but the cluster map has \(recorded)"
        + " for it, and placement follows the map. If the map is right, correct the setting, and"
        + " restart the node. Otherwise run '\(command)'")
  }

  private static func spread(in map: ClusterMap) -> Alarm? {
    let count = map.misplacedGroups.count
    guard count > 0 else { return nil }
    return Alarm(
      .zoneSpread,
      "\(count) of \(map.replicaSets.count) groups have more replicas in one zone than necessary,"
        + " so the loss of that zone can stop them. Replica moves repair this; if the alarm lasts,"
        + " see 'kvctl moves'")
  }
}
