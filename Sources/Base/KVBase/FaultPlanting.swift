#if PlantedFaults
  internal import Synchronization
#endif

/// Records which `PlantedFault` is active. This is the only production file that depends on the
/// package trait `PlantedFaults`.
package enum FaultPlanting {
  /// An active fault.
  package struct Plant: Sendable {
    package let fault: PlantedFault
    /// The log entry that is affected if the fault targets a single entry.
    package let group: GroupID
    package let index: LogIndex

    package init(
      _ fault: PlantedFault, group: GroupID = GroupID(1), index: LogIndex = LogIndex(20)
    ) {
      self.fault = fault
      self.group = group
      self.index = index
    }
  }

  #if PlantedFaults
    /// Whether this build can plant faults.
    package static var isAvailable: Bool { true }

    @TaskLocal private static var scoped: Plant?
    /// The position in `PlantedFault.allCases` of the fault of the whole process, or -1.
    private static let processWide = Atomic<Int>(-1)

    fileprivate static var active: Plant? {
      if let scoped { return scoped }
      let position = processWide.load(ordering: .relaxed)
      return position < 0 ? nil : Plant(PlantedFault.allCases[position])
    }

    /// Activates a fault on every thread until the process exits.
    package static func plantInProcess(_ fault: PlantedFault) {
      processWide.store(PlantedFault.allCases.firstIndex(of: fault) ?? -1, ordering: .relaxed)
    }

    /// Activates a fault in the calling task or thread while `body` runs.
    package static func with<Value>(_ plant: Plant?, _ body: () throws -> Value) rethrows -> Value {
      try $scoped.withValue(plant, operation: body)
    }
  #else
    package static var isAvailable: Bool { false }
    fileprivate static var active: Plant? { nil }
    package static func plantInProcess(_: PlantedFault) {}
    package static func with<Value>(_: Plant?, _ body: () throws -> Value) rethrows -> Value {
      try body()
    }
  #endif

  /// Activates a fault with the default target entry while `body` runs.
  package static func with<Value>(
    fault: PlantedFault?, _ body: () throws -> Value
  ) rethrows -> Value {
    try with(fault.map { Plant($0) }, body)
  }

  /// Whether rollback detection is enabled. Most faults disable it, so that their own checks catch
  /// them. Otherwise a log that loses acknowledged writes would first be rejected as a rolled-back
  /// data directory.
  package static var comparesStarts: Bool {
    active.map { [.copyJudgedByStartCount, .positionsForgotten].contains($0.fault) } ?? true
  }
}

extension PlantedFault {
  /// Whether this fault is active.
  @inlinable @inline(__always) package var isPlanted: Bool {
    #if PlantedFaults
      isActive
    #else
      false
    #endif
  }

  /// Whether any fault is active.
  @inlinable @inline(__always) package static var isAnyPlanted: Bool {
    #if PlantedFaults
      isAnyActive
    #else
      false
    #endif
  }

  /// Whether this fault is active and targets the given log entry.
  @inlinable @inline(__always) package func targets(_ index: LogIndex, of group: GroupID) -> Bool {
    isPlanted && Self.isTarget(index, of: group)
  }

  @usableFromInline var isActive: Bool { FaultPlanting.active?.fault == self }
  @usableFromInline static var isAnyActive: Bool { FaultPlanting.active != nil }

  @usableFromInline static func isTarget(_ index: LogIndex, of group: GroupID) -> Bool {
    FaultPlanting.active.map { $0.group == group && $0.index == index } ?? false
  }

  /// Whether the fault may be planted on `node`. The two faults that skip entries on one replica
  /// are planted only on node 2, so that it differs from the others.
  package func applies(to node: NodeID) -> Bool {
    switch self {
    case .entrySkippedOnOneReplica, .oneEffectLost: node.rawValue == 2
    default: true
    }
  }
}
