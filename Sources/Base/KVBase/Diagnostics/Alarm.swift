/// A condition that needs an operator's attention although the node is serving.
package struct Alarm: Hashable, Sendable {
  /// The name by which programs recognize the condition. It is text on the wire, so that a client
  /// can show the alarms of a newer node.
  package struct Kind: Hashable, Sendable {
    package let name: String
    package init(_ name: String) { self.name = name }

    package static var diskLow: Kind { Kind("disk_low") }
    package static var diskFull: Kind { Kind("disk_full") }
    package static var diskStalled: Kind { Kind("disk_stalled") }
    package static var diskSlow: Kind { Kind("disk_slow") }
    package static var cpuSlow: Kind { Kind("cpu_slow") }
    package static var networkSlow: Kind { Kind("network_slow") }
    package static var linkBroken: Kind { Kind("link_broken") }
    package static var clockSkew: Kind { Kind("clock_skew") }
    package static var clockStep: Kind { Kind("clock_step") }
    package static var divergence: Kind { Kind("divergence") }
    package static var compactionFailed: Kind { Kind("compaction_failed") }
    package static var certificateExpiry: Kind { Kind("certificate_expiry") }
    package static var zoneMismatch: Kind { Kind("zone_mismatch") }
    package static var zoneSpread: Kind { Kind("zone_spread") }
    package static var lateHeldWrites: Kind { Kind("late_held_writes") }
    package static var replicasBehind: Kind { Kind("replicas_behind") }
    package static var writesSlowed: Kind { Kind("writes_slowed") }
    package static var snapshotSpace: Kind { Kind("snapshot_space") }
  }

  package var kind: Kind
  /// The condition, its values and the remedy.
  package var message: String

  package init(_ kind: Kind, _ message: String) {
    self.kind = kind
    self.message = message
  }
}
