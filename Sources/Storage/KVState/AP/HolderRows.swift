package import KVBase
package import KVLeaderless

/// The stored state of a node's holder, apart from its `APStatus`.
///
/// The rows have the kind `held` in `PartitionID.holder`. The key of a write ends with its u64
/// timestamp, and its value is the `HeldWrite`. The row with timestamp 0 has the u64 `opened`.
package struct HolderRows: Sendable {
  /// The last listing under which the holder has opened.
  package private(set) var opened = Epoch(0)
  /// Sorted by timestamp.
  package private(set) var writes: [HeldWrite] = []

  package init() {}

  package init(from view: some StateView) throws(StorageError) {
    let first = Self.key(.zero)
    let result = try view.scanResult(from: first, to: StateKey(.holder).end) {
      (row, value) throws(WireError) in
      var reader = ByteReader(value.detached())
      if row == first {
        opened = Epoch(try reader.read(UInt64.self))
      } else {
        writes.append(try HeldWrite(from: &reader))
      }
      return true
    }
    if case .failure(let error) = result { throw .damaged("cannot decode a held write: \(error)") }
  }

  package static func key(_ time: HybridTime) -> Bytes {
    var writer = ByteWriter()
    writer.append(raw: StateKey(.holder).start(of: .held))
    writer.append(time.rawValue)
    return writer.take()
  }

  static func put(_ write: HeldWrite, into batch: inout some StateBatch) {
    var writer = ByteWriter()
    write.encode(into: &writer)
    batch.put(key: key(write.version.time), header: Bytes(), value: writer.take())
  }

  static func put(opened: Epoch, into batch: inout some StateBatch) {
    var writer = ByteWriter()
    writer.append(opened.rawValue)
    batch.put(key: key(.zero), header: Bytes(), value: writer.take())
  }
}
