package import KVBase

/// Identifies a saga. A client may repeat the start request with the same ID, and only one saga
/// starts.
///
/// The ID includes the time at which the client created it, by the client's clock. The coordinator
/// uses that time to recognize IDs so old that it may already have purged them. Comparisons of IDs
/// ignore the time.
package struct SagaID: Hashable, Comparable, Sendable, CustomStringConvertible {
  package var createdMilliseconds: UInt64
  package var name: Bytes

  package init(createdMilliseconds: UInt64, name: Bytes) {
    self.createdMilliseconds = createdMilliseconds
    self.name = name
  }

  package static func == (a: Self, b: Self) -> Bool { a.name == b.name }
  package func hash(into hasher: inout Hasher) { hasher.combine(name) }
  package static func < (a: Self, b: Self) -> Bool { a.name < b.name }

  package var description: String { name.string }
}

/// Identifies one run of a saga, that is, one attempt to execute all of its steps. A saga that
/// conflicts with another saga's write intent is compensated and normally restarts as a new run.
/// Late messages for the earlier run do not affect the new one.
package struct SagaRun: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// The group that coordinates the saga and has it in its log.
  package var coordinator: GroupID
  /// Index of the coordinator's log entry that started or restarted the saga.
  package var index: LogIndex

  package init(coordinator: GroupID, index: LogIndex) {
    self.coordinator = coordinator
    self.index = index
  }

  package static func < (a: Self, b: Self) -> Bool {
    (a.coordinator, a.index) < (b.coordinator, b.index)
  }

  package var description: String { "\(coordinator)/\(index)" }
}

/// A saga's priority in conflicts: the older saga has priority. A saga keeps its age when it
/// restarts. If it keeps restarting, it becomes the oldest, and younger sagas can then no longer
/// take a key ahead of it.
package struct SagaAge: Hashable, Comparable, Sendable {
  /// The time at which the coordinator first started the saga. See `SagaTime`.
  package var milliseconds: UInt64
  package var first: SagaRun

  package init(milliseconds: UInt64, first: SagaRun) {
    self.milliseconds = milliseconds
    self.first = first
  }

  package static func < (a: Self, b: Self) -> Bool {
    (a.milliseconds, a.first) < (b.milliseconds, b.first)
  }
}
