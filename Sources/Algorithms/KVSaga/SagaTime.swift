/// The times of a log entry that replace log time for sagas from `ClusterVersion.second` on. Log
/// time then only bounds the creation times of saga IDs. See Sources/Base/KVBase/README.md.
package struct SagaTime: Sendable {
  /// The leader's wall clock. It dates events and sets a saga's age. Ages are compared across
  /// groups, so they cannot use a group's elapsed time.
  package var wallMilliseconds: UInt64
  /// The group's elapsed time, which measures the retention of ended sagas.
  package var elapsedMilliseconds: UInt64

  package init(wallMilliseconds: UInt64, elapsedMilliseconds: UInt64) {
    self.wallMilliseconds = wallMilliseconds
    self.elapsedMilliseconds = elapsedMilliseconds
  }
}
