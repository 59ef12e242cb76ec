package import KVBackup
package import KVBase
package import KVState

/// The stored bytes of an archive, which can be read at any offset.
package protocol StoredArchive: Sendable {
  /// The location, for messages.
  var name: String { get }
  var size: Int { get }
  /// Returns exactly the bytes in `range`, which is not empty and ends at or before `size`.
  func read(_ range: Range<Int>) throws -> [UInt8]
}

/// An archive that is read once, from start to end.
package struct ArchiveStream {
  let name: String
  /// `nil` for a pipe.
  let size: Int?
  let input: ArchiveCursor.Input

  /// Checks every byte, and returns the manifest. `progress` receives the number of rows so far,
  /// and their share of the archive if its size is known.
  package func verify(key: BackupKey?, progress: (Int, Double?) -> Void) throws -> BackupManifest {
    let seal = try ChunkSeal(header: Bytes(input(ChunkSeal.headerBytes)), key: key, name: name)
    var cursor = ArchiveCursor(name: name, seal: seal, input: input)
    var files: [Int: (offset: Int, summary: BackupManifest.FileSummary)] = [:]
    var rows = 0
    var word = try cursor.word()
    while word == ArchiveFormat.fileMarker {
      let offset = cursor.offset - 4
      let number = Int(try cursor.word())
      guard number < ArchiveFormat.maximumFiles else { throw cursor.malformed }
      var file = DataFileDecoder()
      word = try cursor.word()
      while word < ArchiveFormat.fileMarker {
        rows += try cursor.page(length: word, of: &file).rows.count
        progress(rows, size.map { Double(cursor.offset) / Double($0) })
        word = try cursor.word()
      }
      files[number] = (offset, file.summary)
    }
    guard word == ArchiveFormat.endMarker else { throw cursor.malformed }
    let (manifest, offsets) = try cursor.end()
    for (number, summary) in manifest.files.enumerated() {
      guard let file = files[number], file == (offsets[number], summary) else {
        throw StorageError.damaged("file \(number) of \(name) does not match the manifest")
      }
    }
    return manifest
  }
}

extension StoredArchive {
  package var stream: ArchiveStream {
    ArchiveStream(name: name, size: size, input: input(from: 0, to: size))
  }

  fileprivate func input(from start: Int, to end: Int) -> ArchiveCursor.Input {
    var position = start
    return { count in
      let next = min(position + count, end, size)
      guard position < next else { return [] }
      defer { position = next }
      return try read(position..<next)
    }
  }
}

/// Reads the data files of an archive in any order. The header is read only once, so the chunks of
/// another archive that replaces this one are refused.
package struct ArchiveReader: Sendable {
  package let manifest: BackupManifest
  private let content: Content
  private let offsets: [Int]

  private struct Content {
    let archive: any StoredArchive
    let seal: ChunkSeal

    var size: Int {
      let sealed = archive.size - ChunkSeal.headerBytes
      return sealed - (sealed / ChunkSeal.sealedBytes + 1) * ChunkSeal.tagBytes
    }

    /// The cursor reads no further than the chunk that contains `end`.
    func cursor(from start: Int, to end: Int) throws -> ArchiveCursor {
      let first = start / ChunkSeal.contentBytes
      let last = end / ChunkSeal.contentBytes
      let input = archive.input(
        from: ChunkSeal.headerBytes + first * ChunkSeal.sealedBytes,
        to: ChunkSeal.headerBytes + (last + 1) * ChunkSeal.sealedBytes)
      var cursor = ArchiveCursor(name: archive.name, seal: seal, chunk: first, input: input)
      _ = try cursor.read(count: start - cursor.offset)
      return cursor
    }
  }

  package init(_ archive: any StoredArchive, key: BackupKey?) throws {
    let header = Bytes(try archive.stream.input(ChunkSeal.headerBytes))
    let seal = try ChunkSeal(header: header, key: key, name: archive.name)
    content = Content(archive: archive, seal: seal)
    let size = content.size
    guard (archive.size - ChunkSeal.headerBytes) % ChunkSeal.sealedBytes >= ChunkSeal.tagBytes,
      size >= 8
    else { throw StorageError.damaged("\(archive.name) is incomplete: its last chunk is missing") }
    var cursor = try content.cursor(from: size - 8, to: size)
    cursor = try content.cursor(from: cursor.earlierOffset(), to: size)
    guard try cursor.word() == ArchiveFormat.endMarker else { throw cursor.malformed }
    (manifest, offsets) = try cursor.end()
  }

  /// Returns a function that reads the file's next page, or `nil` once it has matched the manifest.
  package func pages(of partition: PartitionID, _ plane: Plane) throws -> () throws -> BackupPage? {
    let expected = manifest.partitions[Int(partition.rawValue)].file(plane)
    // An empty file needs no request.
    guard expected != BackupManifest.FileSummary() else { return { nil } }
    let start = offsets[BackupManifest.fileNumber(partition, plane)] + 8
    let end = start + Int(min(expected.bytes, UInt64(content.size)))
    var cursor = try content.cursor(from: start, to: end)
    var file = DataFileDecoder()
    return {
      if file.summary.bytes < expected.bytes {
        let length = try cursor.word()
        return try cursor.page(length: length, of: &file)
      }
      guard file.summary == expected else { throw cursor.malformed }
      return nil
    }
  }
}
