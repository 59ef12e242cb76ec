package import KVBase

/// Names a saga: its client may start it again, and only one starts. The creation time is the
/// client's, as that of a session; it says which ids a home may have forgotten, and is no part of
/// the name.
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

  package var description: String { String(decoding: name.array, as: UTF8.self) }
}

/// One run of a saga. A saga that dies on another one's mark is undone and begins anew, as another
/// run: what was meant for the earlier one finds nothing of this one.
package struct SagaRun: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// The group whose log has the saga.
  package var home: GroupID
  /// Of the entry that began the run.
  package var index: LogIndex

  package init(home: GroupID, index: LogIndex) {
    self.home = home
    self.index = index
  }

  package static func < (a: Self, b: Self) -> Bool { (a.home, a.index) < (b.home, b.index) }

  package var description: String { "\(home)/\(index)" }
}

/// Who came first. A saga keeps its age over all of its runs, so that it becomes the oldest one in
/// the end, and nobody can make it die any more.
package struct SagaAge: Hashable, Comparable, Sendable {
  /// Log time of the home when the first run began.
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
