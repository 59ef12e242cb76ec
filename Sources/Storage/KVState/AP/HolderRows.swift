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
    var problem: WireError?
    let first = Self.key(.zero)
    try view.scan(from: first, to: StateKey(.holder).end, descending: false) { row, value in
      var reader = ByteReader(value.detached())
      do throws(WireError) {
        if row == first {
          opened = Epoch(try reader.read(UInt64.self))
        } else {
          writes.append(try HeldWrite(from: &reader))
        }
      } catch {
        problem = error
      }
      return problem == nil
    }
    if let problem { throw .damaged("cannot decode a held write: \(problem)") }
  }

  static func key(_ time: HybridTime) -> Bytes {
    let suffix = (0..<8).reversed().map { UInt8(truncatingIfNeeded: time.rawValue >> (8 * $0)) }
    return Bytes(StateKey(.holder).start(of: .held).array + suffix)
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
