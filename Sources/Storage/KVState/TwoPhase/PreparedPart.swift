package import KVBase
package import KVCommand
internal import KVLeaderless

/// A partition's part of a run, from its vote until its finish. It is a class because the
/// table and its readers pass it around often.
package final class PreparedPart: Sendable {
  package struct Write: Sendable {
    package let key: Bytes
    fileprivate let prepared: Record?
    let kind: OverlaySlot.Write

    init(_ slot: OverlaySlot) {
      key = slot.name.key
      prepared = slot.record
      kind = slot.write
    }

    /// The record that a finish with this version stores, or `nil` for a deletion.
    package func record(at version: LogIndex) -> Record? {
      var record = prepared
      if kind != .lifetime { record?.version = version }
      return record
    }

    /// Encoding: key (u16 length, bytes), u8 kind, and the record in `RecordFormat` with a u32
    /// length, which is 0 for a deletion.
    fileprivate func encode(into writer: inout ByteWriter) {
      writer.append(short: key)
      writer.append(kind.rawValue)
      writer.append(UInt32(prepared?.encodedSize ?? 0))
      if let value = prepared?.encodeHeader(into: &writer) { writer.append(raw: value) }
    }

    fileprivate init(from reader: inout ByteReader) throws(WireError) {
      key = try reader.readKey()
      kind = try reader.readCase(what: "kind of a write")
      let stored = try reader.readSized(limit: Limits.entryBytes, what: "record")
      prepared = stored.isEmpty ? nil : try RecordFormat.decode(stored)
    }
  }

  struct Finish: Sendable {
    /// `nil` if the run was aborted.
    let commit: RunCommit?
    let version: LogIndex
  }

  package let run: RunID
  /// The version of the entry that prepared the part.
  package let version: LogIndex
  package let locks: Footprint
  package let then: [Write]
  package let otherwise: [Write]
  /// The size of the buffer from which the part was decoded, and which it keeps alive.
  let bytes: Int
  /// Only the saved views that have the part need its finish, so that is not stored.
  private let outcome = Locked<Finish?>(nil)

  init(
    bytes: Int = 0, run: RunID, version: LogIndex, locks: Footprint, then: [Write],
    otherwise: [Write]
  ) {
    self.bytes = bytes
    self.run = run
    self.version = version
    self.locks = locks
    self.then = then
    self.otherwise = otherwise
  }

  var finish: Finish? { outcome.withLock { $0 } }
  package var isFinished: Bool { finish != nil }

  func finished(under commit: RunCommit?, at version: LogIndex) {
    outcome.withLock { $0 = Finish(commit: commit, version: version) }
  }

  /// Returns the writes that a commit selects, or `nil` if it does not name this part.
  package func writes(under commit: RunCommit?, in partition: PartitionID) -> [Write]? {
    guard let commit,
      commit.writers.contains(PartitionMark(partition, at: version))
    else { return nil }
    return commit.succeeded ? then : otherwise
  }

  /// Encoding: the run, u64 version, the locks, and the writes of each branch with a u32 count.
  var encoded: Bytes {
    var writer = ByteWriter(capacity: 128)
    run.encode(into: &writer)
    writer.append(version.rawValue)
    locks.encode(into: &writer)
    for branch in [then, otherwise] { writer.append(list: branch) { $0.encode(into: &$1) } }
    return writer.take()
  }

  convenience init(from reader: inout ByteReader) throws(WireError) {
    self.init(
      bytes: reader.remaining, run: try RunID(from: &reader),
      version: LogIndex(try reader.read(UInt64.self)),
      locks: try Footprint(from: &reader), then: try reader.readList(Write.init(from:)),
      otherwise: try reader.readList(Write.init(from:)))
  }
}

extension [PreparedPart] {
  package func conflict(with keys: Footprint) -> Bool {
    contains { $0.locks.conflicts(with: keys) }
  }
}
