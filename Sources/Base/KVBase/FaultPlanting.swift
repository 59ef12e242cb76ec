#if PlantedFaults
  internal import Synchronization
#endif

/// A deliberate bug that proves that a check can detect it. Each is a kind of bug that has occurred
/// in a real system. At most one is active at a time.
///
/// Each module declares its faults in an enum of its own, so that a new fault rebuilds only that
/// module and its dependents. The name of a case is the fault's name, and its raw value describes
/// the bug. Both are unique among all modules.
///
/// The code that a fault changes asks `isPlanted`, in one line. Without the package trait
/// `PlantedFaults` the answer is the constant `false`, so the compiler removes the faulty branch.
@usableFromInline
package protocol PlantedFault: RawRepresentable<String>, CaseIterable, Sendable {}

extension PlantedFault {
  package static var declarations: [DeclaredFault] { allCases.map(\.declaration) }
  package var declaration: DeclaredFault { DeclaredFault(name: name, text: rawValue) }

  /// The name comes from reflection, which is slow, so `isPlanted` compares descriptions instead.
  package var name: String { String(describing: self) }

  /// Whether this fault is active.
  @inlinable @inline(__always) package var isPlanted: Bool {
    #if PlantedFaults
      FaultPlanting.isAnyActive && FaultPlanting.isActive(rawValue)
    #else
      false
    #endif
  }

  /// Whether this fault is active and targets the given log entry.
  @inlinable @inline(__always) package func targets(_ index: LogIndex, of group: GroupID) -> Bool {
    isPlanted && FaultPlanting.isTarget(index, of: group)
  }
}

/// The name and the description of a `PlantedFault`, for lists that span several modules.
package struct DeclaredFault: Hashable, Sendable {
  package let name: String
  package let text: String
}

/// Records which `PlantedFault` is active. This is the only production file that depends on the
/// package trait `PlantedFaults`.
@usableFromInline package enum FaultPlanting {
  /// An active fault.
  package final class Plant: Sendable {
    package let fault: DeclaredFault
    /// The log entry that is affected if the fault targets a single entry.
    package let group: GroupID
    package let index: LogIndex

    package init(
      _ fault: DeclaredFault, group: GroupID = GroupID(1), index: LogIndex = LogIndex(20)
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
    private static let processWide = AtomicLazyReference<Plant>()
    /// Reading a task-local value would slow down the processes that never plant a fault.
    private static let wasUsed = Atomic<Bool>(false)
    private static var active: Plant? {
      wasUsed.load(ordering: .relaxed) ? scoped ?? processWide.load() : nil
    }

    /// Activates a fault on every thread until the process exits. Only the first call has effect.
    package static func plantInProcess(_ plant: Plant) {
      wasUsed.store(true, ordering: .relaxed)
      _ = processWide.storeIfNil(plant)
    }

    /// Activates a fault in the calling task or thread while `body` runs.
    package static func with<Value>(_ plant: Plant?, _ body: () throws -> Value) rethrows -> Value {
      if plant != nil { wasUsed.store(true, ordering: .relaxed) }
      return try $scoped.withValue(plant, operation: body)
    }
  #else
    package static var isAvailable: Bool { false }
    private static var active: Plant? { nil }
    package static func plantInProcess(_: Plant) {}
    package static func with<Value>(_: Plant?, _ body: () throws -> Value) rethrows -> Value {
      try body()
    }
  #endif

  /// For tests, which name a fault in code. Activates it with the default target entry while `body`
  /// runs.
  package static func with<Value>(
    fault: (some PlantedFault)?, _ body: () throws -> Value
  ) rethrows -> Value {
    try with(fault.map { Plant($0.declaration) }, body)
  }

  /// Whether any fault is active.
  @inlinable @inline(__always) package static var isAnyPlanted: Bool {
    #if PlantedFaults
      isAnyActive
    #else
      false
    #endif
  }

  @usableFromInline static var isAnyActive: Bool { active != nil }
  @usableFromInline static func isActive(_ text: String) -> Bool { active?.fault.text == text }

  @usableFromInline static func isTarget(_ index: LogIndex, of group: GroupID) -> Bool {
    active.map { $0.group == group && $0.index == index } ?? false
  }
}

/// Traps if `condition` is false. With a planted fault it does nothing, because the simulator's
/// checks must find that fault.
@inlinable @inline(__always)
package func requireInvariant(_ condition: Bool, _ message: @autoclosure () -> String) {
  precondition(condition || FaultPlanting.isAnyPlanted, message())
}
