package import KVBase
package import KVCommand

/// One step of a saga's plan: a mutation of one key, with its role and options.
package struct SagaOperation: Hashable, Sendable {
  /// How a step is treated when a later step fails.
  package enum Role: UInt8, Sendable {
    /// The step is compensated.
    case compensatable = 1
    /// The point of no return: once this step has taken effect, the saga is never compensated.
    case pivot = 2
    /// The step comes after the pivot and never times out. If it is still rejected after its
    /// retries, the saga needs an operator.
    case retriable = 3
  }

  package enum Compensation: Hashable, Sendable {
    /// Restores the previous value, unless the key has been written since. If the step and all
    /// later writes are additions, subtracts the step's delta instead.
    case inverse
    /// A mutation that the saga's definition specifies.
    case mutation(KeyMutation)
  }

  /// The step's name, for display.
  package var name = ""
  package var keyspace: KeyspaceID
  package var key: Bytes
  package var mutation: KeyMutation
  /// The value to put, append or add, if it depends on earlier steps. The value in `mutation` is
  /// then a placeholder.
  package var value: SagaValue?
  package var role: Role
  /// Whether the step locks the key, so that others can neither write it nor see the pending value.
  package var takesLock: Bool
  package var compensation: Compensation
  /// Whether a later step of the saga changes the key other than by an addition. If so, this step
  /// takes an exclusive write intent from the start. Otherwise two sagas could share the intent,
  /// both need it exclusively later, and wait for each other.
  package var isReplacedLater: Bool
  /// How long to wait for a response before the step times out. Ignored after the pivot.
  package var timeoutMilliseconds: UInt32 = 10_000
  /// How many times the step is retried if it is rejected.
  package var retries: UInt8 = 0
  /// The mean delay before the first retry. It doubles with each further retry, up to one minute.
  package var retryMilliseconds: UInt32 = 100
  /// Whether the key is in an ap keyspace. The step is then written at the keyspace's consistency
  /// level, with a version that the saga's coordinator has recorded.
  package var isAP = false
  /// The step is refused unless the record meets this condition, and also that of `mutation`.
  package var condition = Condition.always
  /// Whether the step only evaluates `condition`. `mutation` is then an empty put that never runs.
  package var isCheck = false
  /// The time to live of the record that a put writes, or 0 for a permanent record.
  package var timeToLiveMilliseconds: UInt64 = 0
  /// Whether an earlier run has executed the step, so that it only takes its write intent. Only
  /// the messages of a coordinator at `ClusterVersion.sixth` have this flag, and no plan.
  package internal(set) var isKept = false
  /// Set if the step is a task or a signal.
  package internal(set) var outside: OutsideStep?
  /// Whether the step follows the pivot, and its saga has no write intent on its cp key.
  package internal(set) var isFree: Bool = false
  /// For a delete in a keyspace with siblings, the context of the read that saw them.
  package var context: Bytes?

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

  /// Whether the step's write intent can be shared. Additions commute, so several sagas may add to
  /// one key at the same time.
  var isShared: Bool { isAddition && !takesLock && !isReplacedLater && condition != .ifAbsent }

  var isAddition: Bool { mutation.kind == .add }

  /// Whether executing the step changes the record.
  package var writes: Bool { !isCheck && !isKept && outside == nil }

  package var takesIntent: Bool {
    role == .compensatable && (takesLock || !isCheck) && outside == nil
      && !(isKept && SagaFault.keptKeyUnclaimed.isPlanted)
  }

  /// Whether the compensation is the default one, or subtracts exactly what the step adds.
  var compensatesExactly: Bool {
    guard case .mutation(let custom) = compensation else { return true }
    guard value == nil, case .add(let step) = mutation, case .add(let inverse) = custom else {
      return false
    }
    return inverse.delta == 0 &- step.delta
  }

  /// Whether the step uses a field that `ClusterVersion.fourth` has introduced.
  var isExtended: Bool { isCheck || condition != .always || timeToLiveMilliseconds != 0 }

  /// Whether the step needs `ClusterVersion.sixth`.
  package var needsStages: Bool { isOwnStage || context != nil }

  package func isSameKey(as other: SagaOperation) -> Bool {
    keyspace == other.keyspace && key == other.key
  }
}
