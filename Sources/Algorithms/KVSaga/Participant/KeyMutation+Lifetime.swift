package import KVBase
package import KVCommand

extension KeyMutation {
  /// Returns the record that stores the mutation's new `value`. A put makes the record permanent,
  /// and any other mutation keeps its deadline or lease.
  package func record(_ value: Bytes, replacing current: Record?, at index: LogIndex) -> Record {
    var record = Record(version: index, value: value)
    if kind != .put, let current {
      record.deadline = current.deadline
      record.lease = current.lease
      record.stamp.lease = current.stamp.lease
    }
    return record
  }
}
