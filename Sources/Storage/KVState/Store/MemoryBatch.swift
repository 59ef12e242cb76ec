package import KVBase

/// The write batch of every state store. It copies keys and values into one buffer, which it keeps
/// for reuse.
package struct MemoryBatch: StateBatch, Sendable {
  package enum Operation: Sendable {
    case put(key: Bytes, value: Bytes)
    case delete(key: Bytes)
    case deleteRange(from: Bytes, to: Bytes)
  }

  private enum Kind { case put, delete, deleteRange }

  /// Offsets in `buffer`. The key is followed by the value, or by the end of the range.
  private var changes: [(kind: Kind, start: Int, keyEnd: Int, end: Int)] = []
  private var buffer = ByteWriter()
  package private(set) var deletesRanges = false

  package init() {}

  package var isEmpty: Bool { changes.isEmpty }
  package var count: Int { changes.count }
  /// The total size of the keys and values.
  package var byteCount: Int { buffer.count }

  /// The operations in the order in which they were added. They share the batch's buffer.
  package subscript(position: Int) -> Operation {
    let change = changes[position]
    let bytes = Bytes(buffer.bytes)
    let key = bytes[change.start..<change.keyEnd]
    return switch change.kind {
    case .put: .put(key: key, value: bytes[change.keyEnd..<change.end])
    case .delete: .delete(key: key)
    case .deleteRange: .deleteRange(from: key, to: bytes[change.keyEnd..<change.end])
    }
  }

  package mutating func put(key: Bytes, header: Bytes, value: Bytes) {
    append(.put, key, header, value)
  }

  package mutating func delete(key: Bytes) { append(.delete, key, Bytes(), Bytes()) }

  package mutating func deleteRange(from: Bytes, to: Bytes) {
    // RocksDB rejects or mishandles a range whose end is before its start.
    guard from < to else { return }
    append(.deleteRange, from, Bytes(), to)
    deletesRanges = true
  }

  private mutating func append(_ kind: Kind, _ key: Bytes, _ header: Bytes, _ value: Bytes) {
    let start = buffer.count
    unsafe buffer.append(fixed: key.count + header.count + value.count) { target in
      unsafe key.copy(to: target, at: 0)
      unsafe header.copy(to: target, at: key.count)
      unsafe value.copy(to: target, at: key.count + header.count)
    }
    changes.append((kind, start, start + key.count, buffer.count))
  }

  package mutating func removeAll() {
    changes.empty()
    buffer.removeAll()
    deletesRanges = false
  }
}

extension Bytes {
  /// Copies the bytes into `target`, starting at `offset`.
  package func copy(to target: UnsafeMutableRawBufferPointer, at offset: Int) {
    precondition(
      offset >= 0 && offset + count <= target.count,
      "cannot copy \(count) bytes to offset \(offset): the buffer has \(target.count) bytes")
    unsafe withUnsafeBytes {
      unsafe UnsafeMutableRawBufferPointer(rebasing: target[offset...]).copyMemory(from: $0)
    }
  }
}
