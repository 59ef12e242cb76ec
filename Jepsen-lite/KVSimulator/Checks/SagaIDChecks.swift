import KVBase
import KVCommand
import KVSaga
import KVState

/// Checks that an ID starts no second saga within the lifetime of the first, although the clients
/// repeat it with later creation times.
///
/// Below `ClusterVersion.sixth`, the count limit makes a coordinator forget IDs. The check then
/// covers the sagas that it still retained when its version rose.
struct SagaIDChecks {
  private struct End {
    let first: SagaRun
    /// The number of sagas that had ended in the group, including this one.
    let number: Int
    /// A lower bound on the elapsed time of the end.
    let elapsed: UInt64
  }

  private struct Group {
    var ends: [Bytes: End] = [:]
    /// The start of each ID's latest saga. A replica that lags reports earlier ones.
    var starts: [Bytes: SagaRun] = [:]
    var ended: Int = 0
    /// An upper bound on `ended` at the version entry, once the group has applied it.
    var endedAtUpgrade: Int?
  }

  static let prefix: String = "repeated/"
  private var groups: [GroupID: Group] = [:]

  static func plan(createdMilliseconds: UInt64) -> SagaPlan {
    let step = SagaOperation(.default, Bytes(prefix), .add(delta: 1), role: .pivot)
    return SagaPlan(createdMilliseconds: createdMilliseconds, title: "repeated", steps: [step])
  }

  /// Call this for each batch of each replica.
  mutating func problem(
    applying entries: [LogEntry], _ result: ApplyResult, _ limits: ReplicaLimits
  ) -> String? {
    var group: Group = groups[result.group] ?? Group()
    defer { groups[result.group] = group }
    let duration: UInt64 = entries.reduce(0) { $0 + UInt64($1.elapsedDelta) }
    let start: UInt64 = result.elapsedMilliseconds - min(duration, result.elapsedMilliseconds)
    var problem: String?
    for record in result.sagas?.records ?? [] {
      let first: SagaRun = record.age.first
      guard first >= group.starts[record.id.name, default: first] else { continue }
      group.starts[record.id.name] = first
      if let end: End = group.ends[record.id.name] {
        guard end.first < first else { continue }
        group.ends[record.id.name] = nil
        let age: UInt64 = result.elapsedMilliseconds - min(end.elapsed, result.elapsedMilliseconds)
        if let count: Int = group.endedAtUpgrade, end.number + limits.keptSagas > count,
          age <= limits.keptSagaMilliseconds
        {
          problem = "saga \(record.id) started again at most \(age) ms after it had ended"
        }
      }
      guard record.outcome != nil else { continue }
      group.ended += 1
      group.ends[record.id.name] = End(first: first, number: group.ended, elapsed: start)
    }
    if result.version >= .sixth, group.endedAtUpgrade == nil { group.endedAtUpgrade = group.ended }
    return problem
  }
}
