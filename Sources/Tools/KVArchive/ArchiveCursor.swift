internal import KVBackup
internal import KVBase
internal import KVState

/// Reads an archive's content in order. It returns only bytes of chunks whose seal is valid.
struct ArchiveCursor {
  /// Returns the next `count` stored bytes, or fewer at their end.
  typealias Input = (_ count: Int) throws -> [UInt8]

  /// About 8 MiB, so that the latency of an object store matters little.
  private static let readAheadBytes = 128 * ChunkSeal.sealedBytes

  private let name: String
  private let seal: ChunkSeal
  private let input: Input
  private var nextChunk: Int
  private var sealed = ByteReader(Bytes())
  private var content = ByteReader(Bytes())
  private var hasLastChunk = false
  /// The position in the archive's content.
  private(set) var offset: Int

  /// `input` must start at the chunk with the number `chunk`.
  init(name: String, seal: ChunkSeal, chunk: Int = 0, input: @escaping Input) {
    self.name = name
    self.seal = seal
    self.input = input
    nextChunk = chunk
    offset = chunk * ChunkSeal.contentBytes
  }

  /// The error for content that is invalid although its seal is valid.
  var malformed: StorageError { .damaged("\(name) is malformed at content offset \(offset)") }

  mutating func read(count: Int) throws -> Bytes {
    var bytes = ByteWriter(capacity: count)
    while bytes.count < count {
      if content.isAtEnd { try openChunk() }
      bytes.append(raw: try content.read(count: min(content.remaining, count - bytes.count)))
    }
    offset += count
    return bytes.take()
  }

  mutating func word() throws -> UInt32 { try read(count: 4).load(UInt32.self, at: 0) }

  /// Reads the offset of something that precedes it.
  mutating func earlierOffset() throws -> Int {
    let value = try read(count: 8).load(UInt64.self, at: 0)
    guard value < UInt64(offset) else { throw malformed }
    return Int(value)
  }

  mutating func page(length: UInt32, of file: inout DataFileDecoder) throws -> BackupPage {
    guard length <= BackupPage.maximumBytes,
      let page = file.decode(try read(count: Int(length) + 8))
    else { throw malformed }
    return page
  }

  /// Reads everything after the end marker, and returns the manifest and each file's offset.
  mutating func end() throws -> (manifest: BackupManifest, offsets: [Int]) {
    let start = offset - 4
    let length = Int(try word())
    guard length <= BackupManifest.maximumBytes else { throw malformed }
    let encoded = try read(count: length)
    let manifest: BackupManifest
    do {
      manifest = try BackupManifest(decoding: encoded)
    } catch {
      throw StorageError.damaged("the manifest of \(name) cannot be read: \(error)")
    }
    let offsets = try (0..<2 * manifest.partitions.count).map { _ in try earlierOffset() }
    guard try earlierOffset() == start else { throw malformed }
    if content.isAtEnd, !hasLastChunk { try openChunk() }
    guard content.isAtEnd, hasLastChunk else { throw malformed }
    return (manifest, offsets)
  }

  private mutating func openChunk() throws {
    guard !hasLastChunk else { throw malformed }
    if sealed.isAtEnd {
      // Release the old buffer before the new one is allocated.
      sealed = ByteReader(Bytes())
      content = ByteReader(Bytes())
      sealed = ByteReader(Bytes(try input(Self.readAheadBytes)))
    }
    let chunk = try sealed.read(count: min(sealed.remaining, ChunkSeal.sealedBytes))
    hasLastChunk = chunk.count < ChunkSeal.sealedBytes
    guard let opened = seal.open(chunk, number: nextChunk) else {
      let start = ChunkSeal.headerBytes + nextChunk * ChunkSeal.sealedBytes
      let problem = hasLastChunk ? "incomplete or damaged" : "damaged"
      throw StorageError.damaged("\(name) is \(problem) in the chunk at offset \(start)")
    }
    content = ByteReader(opened)
    nextChunk += 1
  }
}
