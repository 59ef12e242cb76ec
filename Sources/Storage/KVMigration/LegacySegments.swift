internal import KVBase
internal import KVFiles
internal import KVLog

/// Reads the batches of a log in format 1, one segment at a time, and writes nothing.
///
/// Batches have the current format, without seals. A segment header differs in one field: offset 40
/// holds the u32 offset at which the previous segment ends, followed by u32 0.
struct LegacySegments {
  private let directory: PosixDirectory
  /// The segments that the log needs. The last one has no recorded end.
  private var segments: [(header: SegmentHeader, end: Int?)] = []

  static func isLegacy(_ header: Bytes) -> Bool {
    do throws(SegmentHeader.HeaderError) {
      _ = try SegmentHeader(header)
      return false
    } catch {
      return error == .otherFormat(1)
    }
  }

  /// Returns the sequence number of the newest segment in any format, except for the marker.
  static func last(in directory: PosixDirectory) throws(StorageError) -> UInt64? {
    try directory.list().compactMap(LogFormat.sequence(ofSegment:)).filter { $0 != .max }.max()
  }

  init(_ directory: PosixDirectory, identity: LogIdentity) throws(StorageError) {
    self.directory = directory
    let names = Set(try directory.list())
    var sequence = try Self.last(in: directory) ?? 1
    var end: Int?
    repeat {
      let name = LogFormat.segmentName(sequence)
      guard names.contains(name) else { throw .damaged("\(path(sequence)) is missing") }
      let bytes = try directory.header(of: name)
      guard Self.isLegacy(bytes), bytes.load(UInt64.self, at: 24) == sequence, sequence > 0 else {
        throw damaged(sequence, at: 0, "the header is not valid")
      }
      guard bytes.load(UInt32.self, at: 12) == identity.node.rawValue,
        bytes.load(UInt64.self, at: 16) == identity.creationDigest
      else {
        throw .foreign(
          "the log in \(directory.path) does not match the identity file: \(DirectoryAdvice.mixed)")
      }
      let header = SegmentHeader(
        identity: identity, sequence: sequence, salt: bytes.load(UInt64.self, at: 32), begin: .zero,
        firstNeeded: bytes.load(UInt64.self, at: 48))
      segments.append((header, end))
      end = Int(bytes.load(UInt32.self, at: 40))
      sequence -= 1
    } while sequence >= segments[0].header.firstNeeded
    segments.reverse()
  }

  /// Calls `read` once per record, in log order, with a reader that is positioned at the record.
  /// `apply` receives the result. Records the end of the log, so that a second call skips the tail.
  mutating func scan<Record>(
    read: (inout ByteReader) throws(WireError) -> Record,
    apply: (Record) throws(StorageError) -> Void
  ) throws(StorageError) {
    for (header, end) in segments {
      let file = try directory.open(LogFormat.segmentName(header.sequence))
      let bytes = try file.read(at: 0, count: min(file.size, end ?? .max))
      var offset = LogFormat.segmentHeaderSize
      while let batch = BatchHeader(at: offset, of: bytes, in: header) {
        guard batch.kind != .end else { throw .damaged("\(path(header.sequence + 1)) is missing") }
        var reader = ByteReader(bytes[offset + LogFormat.batchHeaderSize..<offset + batch.length])
        for _ in 0..<batch.records {
          let record: Record
          do throws(WireError) {
            record = try read(&reader)
          } catch {
            throw damaged(header.sequence, at: offset, "cannot decode a record (\(error))")
          }
          try apply(record)
        }
        offset += batch.length
      }
      guard offset > LogFormat.segmentHeaderSize,
        end.map({ $0 == offset }) ?? isTornTail(bytes, from: offset, header)
      else { throw damaged(header.sequence, at: offset, "a durable batch is not valid") }
      if end == nil { segments[segments.count - 1].end = offset }
    }
  }

  /// Whether no batch after `end` records the bytes at `end` as durable. See `LogFormat`.
  private func isTornTail(_ bytes: Bytes, from end: Int, _ header: SegmentHeader) -> Bool {
    var offset = end
    while offset < bytes.count {
      if let batch = BatchHeader(at: offset, of: bytes, in: header), batch.synced > end {
        return false
      }
      offset += LogFormat.alignment
    }
    return true
  }

  private func path(_ sequence: UInt64) -> String {
    "\(directory.path)/\(LogFormat.segmentName(sequence))"
  }

  private func damaged(_ sequence: UInt64, at offset: Int, _ what: String) -> StorageError {
    .damaged("\(path(sequence)) is damaged at offset \(offset): \(what)")
  }
}

extension PosixDirectory {
  /// Returns the header of a segment, or fewer bytes if the file is too short.
  func header(of name: String) throws(StorageError) -> Bytes {
    let file = try open(name)
    return try file.read(at: 0, count: min(file.size, LogFormat.segmentHeaderSize))
  }
}
