internal import KVBase
internal import KVCommand

extension StateView {
  /// Reads the rows from which a group's `SagaTable` is loaded.
  func sagaRows(of key: StateKey) throws(StorageError) -> [BackupPage.Row] {
    try records(of: .sagas, in: key) + records(of: .sagaState, in: key)
  }

  func records(
    of keyspace: KeyspaceID, in key: StateKey
  ) throws(StorageError) -> [BackupPage.Row] {
    var found: [BackupPage.Row] = []
    let range = key.records(of: keyspace)
    try scan(from: range.from, to: range.to, descending: false) {
      found.append(BackupPage.Row(keyspace: keyspace, key: StateKey.userKey(in: $0), value: $1))
      return true
    }
    return found
  }
}
