import KVBase
import KVCommand
import KVSaga

/// A key of an ap keyspace as all of its replicas together keep it: the write with the latest
/// version stays, and below the stable time nothing new is taken, and deletions are forgotten.
struct QuorumRegister {
  private static let replica = ReplicaID(node: NodeID(1))

  private var latest: Version?
  private var isDeleted = false
  private var clock: UInt64 = 10
  private var stable: UInt64 = 0
  /// By step: the versions with which it took effect.
  private var effects: [ExpectedValue.Tag: Set<Version>] = [:]
  /// By step: how often nobody could tell whether it had taken effect, and a person decided.
  private var unclear: [ExpectedValue.Tag: Int] = [:]

  /// One that nobody else has.
  mutating func reserve() -> Version {
    clock += 1
    return Version(time: HybridTime(clock), replica: Self.replica)
  }

  /// Another client writes, or deletes.
  mutating func write(isDeleted: Bool) {
    latest = reserve()
    self.isDeleted = isDeleted
  }

  /// What replicas took by now is all that they take up to now.
  mutating func settle() {
    stable = clock
    if isDeleted { latest = nil }
  }

  mutating func write(_ message: SagaMessage, _ version: Version, attempt: UInt32) throws
    -> SagaAnswer.Body
  {
    let tag = ExpectedValue.Tag(run: message.run, step: message.number)
    let isDelete = message.operation.mutation.kind == .delete
    let applied = SagaStepAnswer.applied(.written(version: LogIndex(version.time.rawValue)))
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
      throw SagaViolation("\(tag) was written with \(count) versions")
    }
    return .step(attempt: attempt, applied)
  }
}
