import KVBase
import KVCommand
import KVSaga

/// A model of one ap key that treats all of its replicas as a single store.
///
/// The write with the latest version wins. The stable time is the time up to which all replicas
/// agree. At or below it, new writes are rejected and tombstones are purged.
struct APRegister {
  private static let replica = ReplicaID(node: NodeID(1))

  private var latest: Version?
  private var isDeleted = false
  private var clock: UInt64 = 10
  private var stable: UInt64 = 0
  /// For each saga step, the versions with which it took effect.
  private var effects: [ExpectedValue.Tag: Set<Version>] = [:]
  /// For each saga step, how often its outcome could not be determined and was left to an operator.
  private var unclear: [ExpectedValue.Tag: Int] = [:]

  /// Returns a new, unique version.
  mutating func reserve() -> Version {
    clock += 1
    return Version(time: HybridTime(clock), replica: Self.replica)
  }

  /// Simulates a put or delete by a client outside any saga.
  mutating func write(isDeleted: Bool) {
    latest = reserve()
    self.isDeleted = isDeleted
  }

  /// Advances the stable time to the present and purges a tombstone. No write with an earlier
  /// version is accepted afterwards.
  mutating func advanceStableTime() {
    stable = clock
    if isDeleted { latest = nil }
  }

  mutating func write(_ message: SagaMessage, _ version: Version, attempt: UInt32) throws
    -> SagaResponse.Body
  {
    let tag = ExpectedValue.Tag(run: message.run, step: message.number)
    let isDelete = message.operation.mutation.kind == .delete
    let applied = SagaStepResponse.applied(.written(version: LogIndex(version.time.rawValue)))
    if version.time.rawValue <= stable {
      if let latest {
        return latest >= version ? .step(attempt: attempt, applied) : .outdated(version)
      }
      if isDelete { return .step(attempt: attempt, applied) }
      unclear[tag, default: 0] += 1
      return .step(attempt: attempt, .refused(.sagaRefused(.unclear)))
    }
    effects[tag, default: []].insert(version)
    if latest.map({ $0 < version }) ?? true {
      latest = version
      isDeleted = isDelete
    }
    let count = effects[tag]?.count ?? 0
    if count > 1 + unclear[tag, default: 0] {
      throw SagaViolation("duplicate ap write: \(tag) took effect with \(count) different versions")
    }
    return .step(attempt: attempt, applied)
  }
}
