import KVBase
import KVWire

/// The categories in which client operations are counted. If one kind rarely succeeds in a run, the
/// run has barely tested its guarantees.
package enum OperationKind: String, Sendable, CaseIterable {
  case linearizableRead = "linearizable read"
  case quorumRead = "quorum read"
  case sessionRead = "session read"
  case staleRead = "stale read"
  case write
  case cas
  case delete
  case add
  case append
  case saga

  package var index: Int { Self.allCases.firstIndex(of: self) ?? 0 }

  /// Returns the kinds of operation that a profile's clients issue; empty if it has no clients. In
  /// an ap keyspace, `staleRead` means a read at level `one`.
  package static func issued(in profile: String) -> [OperationKind] {
    if profile == SagaRulesRun.profile { return [] }
    let profile = SimulationProfile.named(profile)
    if profile?.restoresCluster == true { return [] }
    guard profile?.apSettings != nil else {
      return allCases.filter { $0 != .saga || (profile?.workload.sagasOfTwenty ?? 0) > 0 }
    }
    if profile?.isMergeable == true {
      let addition: OperationKind = profile?.apSettings?.conflict == .counter ? .add : .write
      return [.quorumRead, .staleRead, addition, .delete]
    }
    let sagas: [OperationKind] = profile?.workload.hasSagas ?? false ? [.saga] : []
    return [.quorumRead, .sessionRead, .staleRead, .write, .delete] + sagas
  }
}

package struct OperationCount: Hashable, Sendable {
  package var tried: UInt64 = 0
  /// Number of operations that are known to have taken effect or, for reads, returned a result.
  package var succeeded: UInt64 = 0

  package init() {}
}

extension PlannedOperation {
  var counted: OperationKind {
    switch kind {
    case .read(.quorum), .read(.all): .quorumRead
    case .read(.session): .sessionRead
    case .read(.stale), .read(.one): .staleRead
    case .read: .linearizableRead
    case .write: .write
    case .cas: .cas
    case .delete: .delete
    case .add: .add
    case .append: .append
    case .saga, .abort, .retry, .createKeyspace: .saga
    }
  }
}
