package import KVBase
package import KVCommand

/// A step of a saga: what it does to which key.
package struct SagaOperation: Hashable, Sendable {
  /// What becomes of a step when a later one fails.
  package enum Role: UInt8, Sendable {
    /// It is undone.
    case compensatable = 1
    /// The decision: once it has taken effect the saga goes on to its end.
    case pivot = 2
    /// Comes after the pivot, and is tried until it takes effect.
    case retriable = 3
  }

  package enum Compensation: Hashable, Sendable {
    /// What was there before comes back, unless somebody else has written the key since; an
    /// addition is taken back.
    case inverse
    /// The saga says what undoes it.
    case mutation(KeyMutation)
  }

  /// For people.
  package var name = ""
  package var keyspace: KeyspaceID
  package var key: Bytes
  package var mutation: KeyMutation
  /// What it puts, appends or adds, where that depends on earlier steps; the mutation has another
  /// value then.
  package var value: SagaValue?
  package var role: Role
  /// Others can neither write the key nor see what is pending.
  package var takesLock: Bool
  package var compensation: Compensation
  /// A later step of the saga replaces the value: the mark is then not shared from the start, since
  /// two that share one and both want it alone would wait for each other.
  package var isReplacedLater: Bool
  /// How long a step may be without an answer before it is given up.
  package var timeoutMilliseconds: UInt32 = 10_000
  /// How often a step is tried again that was refused.
  package var retries: UInt8 = 0
  /// Before the first of these tries; before each further one twice as long.
  package var retryMilliseconds: UInt32 = 100
  /// In an ap keyspace: it is written to a quorum there, with a version that the home has recorded.
  package var isQuorum = false

  package init(
    _ keyspace: KeyspaceID, _ key: Bytes, _ mutation: KeyMutation, role: Role,
    takesLock: Bool = false, compensation: Compensation = .inverse, isReplacedLater: Bool = false
  ) {
    self.keyspace = keyspace
    self.key = key
    self.mutation = mutation
    self.role = role
    self.takesLock = takesLock
    self.compensation = compensation
    self.isReplacedLater = isReplacedLater
  }

  /// Additions commute: several sagas may have some on one key at a time.
  var isShared: Bool { isAddition && !takesLock && !isReplacedLater }

  var isAddition: Bool { mutation.kind == .add }

  package func isSameKey(as other: SagaOperation) -> Bool {
    keyspace == other.keyspace && key == other.key
  }
}
