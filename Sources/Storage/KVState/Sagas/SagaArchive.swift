internal import KVBase
internal import KVCommand
internal import KVSaga

/// Reads the keyspace `sagaArchive`, which has a `SagaReceipt` under the ID of each purged saga. It
/// is never loaded into memory. A receipt counts until an expiry entry deletes it.
enum SagaArchive {
  static func receipt(_ row: Record, of id: Bytes, in group: GroupID) throws(StorageError)
    -> SagaReceipt
  {
    do throws(WireError) {
      return try SagaReceipt(of: id, decoding: row.value)
    } catch {
      throw .damaged("cannot decode the receipt of saga \(id) of \(group): \(error)")
    }
  }

  /// Returns the record with which a get reports a purged saga, if the saga has a receipt.
  static func record(of id: Bytes, _ key: StateKey, in view: some StateView) throws(StorageError)
    -> Record?
  {
    guard let stored: Bytes = try view.get(key.record(.sagaArchive, id)) else { return nil }
    let row: Record = try RecordFormat.record(stored, of: key.group, id)
    var writer = ByteWriter()
    try receipt(row, of: id, in: key.group).record(in: key.group).encode(into: &writer)
    return Record(version: row.version, value: writer.take())
  }
}
