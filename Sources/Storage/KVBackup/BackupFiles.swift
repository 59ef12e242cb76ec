package import KVBase
package import KVLog
package import KVState

/// The data files of a backup. Each partition has one for its cp rows and one for its ap rows.
///
/// A file is a series of pages. Each is a u32 length, an encoded `BackupPage`, and a u64 XXH3-64 of
/// that encoding. The hash is seeded with the previous page's, so pages cannot be reordered.
private enum DataFile {
  static func name(_ partition: PartitionID, _ plane: Plane) -> String {
    let number = String(partition.rawValue)
    let padding = String(repeating: "0", count: max(0, 4 - number.count))
    return "partition-\(padding)\(number).\(plane == .cp ? "cp" : "ap")"
  }

  static func checksum(_ page: Bytes, after previous: UInt64) -> UInt64 {
    unsafe page.withUnsafeBytes { unsafe XXH3.hash($0, seed: previous) }
  }
}

/// Encodes one data file. Rows must arrive in ascending order of keyspace and key.
package struct DataFileEncoder {
  /// Describes the bytes that have been returned so far.
  package private(set) var summary = BackupManifest.FileSummary()
  private var page = BackupPage()

  package init() {}

  /// Returns the file's next bytes if the row starts a new page.
  package mutating func append(_ row: BackupPage.Row) throws(StorageError) -> Bytes? {
    if let problem = row.problem { throw .misuse(problem) }
    defer { page.append(row) }
    return page.hasRoom(for: row) ? nil : flush()
  }

  /// Ends the current page and returns its bytes, unless it is empty.
  package mutating func flush() -> Bytes? {
    page.rows.isEmpty ? nil : encode(exchange(&page, with: BackupPage()))
  }

  /// Returns the bytes of a page that the caller has filled instead of appending its rows.
  package mutating func encode(_ page: BackupPage) -> Bytes {
    let encoded = page.encoded
    summary.checksum = DataFile.checksum(encoded, after: summary.checksum)
    var writer = ByteWriter(capacity: encoded.count + 12)
    writer.append(sized: encoded)
    writer.append(summary.checksum)
    summary.bytes += UInt64(writer.count)
    summary.rows += UInt64(page.rows.count)
    return writer.take()
  }
}

/// Decodes the pages of one data file in order.
package struct DataFileDecoder {
  /// Describes the pages that have been decoded so far.
  package private(set) var summary = BackupManifest.FileSummary()

  package init() {}

  /// Takes a page and its checksum, without the length. Returns `nil` if they are damaged.
  package mutating func decode(_ bytes: Bytes) -> BackupPage? {
    let length = bytes.count - 8
    summary.checksum = DataFile.checksum(bytes[0..<length], after: summary.checksum)
    guard summary.checksum == bytes.load(UInt64.self, at: length),
      let page = try? BackupPage(decoding: bytes[0..<length])
    else { return nil }
    summary.bytes += UInt64(length + 12)
    summary.rows += UInt64(page.rows.count)
    return page
  }
}

/// Writes one data file of a backup into a directory.
package struct BackupFileWriter<Directory: SegmentDirectory> {
  /// The file is synced after this many bytes, which bounds its unwritten pages in the page cache.
  private static var syncBytes: UInt64 { 4 << 20 }

  private let file: Directory.File
  private let didSync: (Directory.File) -> Void
  private var encoder = DataFileEncoder()
  private var syncedBytes: UInt64 = 0

  package init(
    _ partition: PartitionID, _ plane: Plane, in directory: Directory,
    didSync: @escaping (Directory.File) -> Void = { _ in }
  ) throws(StorageError) {
    file = try directory.create(DataFile.name(partition, plane), size: 0)
    self.didSync = didSync
  }

  package mutating func append(_ row: BackupPage.Row) throws(StorageError) {
    if let bytes = try encoder.append(row) { try write(bytes) }
  }

  /// Makes the file durable, and returns its entry for the manifest.
  package mutating func finish() throws(StorageError) -> BackupManifest.FileSummary {
    if let bytes = encoder.flush() { try write(bytes) }
    try sync()
    return encoder.summary
  }

  private mutating func sync() throws(StorageError) {
    try file.sync()
    syncedBytes = encoder.summary.bytes
    didSync(file)
  }

  private mutating func write(_ bytes: Bytes) throws(StorageError) {
    try file.write(bytes.array, at: Int(encoder.summary.bytes) - bytes.count)
    if encoder.summary.bytes - syncedBytes >= Self.syncBytes { try sync() }
  }
}

/// Reads one data file of a backup, and checks it against the manifest.
package struct BackupFileReader<Directory: SegmentDirectory> {
  private let file: Directory.File
  private let path: String
  private let expected: BackupManifest.FileSummary
  private var decoder = DataFileDecoder()

  package init(
    _ partition: PartitionID, _ plane: Plane, of manifest: BackupManifest, in directory: Directory
  ) throws(StorageError) {
    let name = DataFile.name(partition, plane)
    path = "\(directory.path)/\(name)"
    file = try directory.open(name)
    expected = manifest.partitions[Int(partition.rawValue)].file(plane)
    guard UInt64(file.size) == expected.bytes else {
      throw .damaged("\(path) has \(file.size) bytes, but the manifest lists \(expected.bytes)")
    }
  }

  /// Returns the next page, or `nil` once the whole file has matched the manifest.
  package mutating func next() throws(StorageError) -> BackupPage? {
    let read = decoder.summary
    let offset = Int(read.bytes)
    let remaining = Int(expected.bytes - read.bytes)
    guard remaining > 0 else {
      guard read == expected else { throw .damaged("\(path) does not belong to this backup") }
      return nil
    }
    let damage = StorageError.damaged("\(path) is damaged in the page at offset \(offset)")
    guard remaining >= 12 else { throw damage }
    let length = Int(try file.read(at: offset, count: 4).load(UInt32.self, at: 0))
    guard length <= min(BackupPage.maximumBytes, remaining - 12) else { throw damage }
    let bytes = try file.read(at: offset + 4, count: length + 8)
    guard let page = decoder.decode(bytes) else { throw damage }
    return page
  }
}

extension BackupManifest {
  /// Reads the manifest of a complete backup.
  package init(in directory: some SegmentDirectory) throws(StorageError) {
    guard try directory.list().contains(Self.fileName) else {
      throw .damaged("\(directory.path) has no manifest: it is not a backup, or an incomplete one")
    }
    let file = try directory.open(Self.fileName)
    let bytes = try file.read(at: 0, count: min(file.size, Self.maximumBytes))
    do {
      try self.init(decoding: bytes)
    } catch {
      throw .damaged("\(directory.path)/\(Self.fileName) cannot be read: \(error)")
    }
  }

  /// Completes the backup. Every data file must have been finished.
  package func write(in directory: some SegmentDirectory) throws(StorageError) {
    let temporary = Self.fileName + ".part"
    let file = try directory.create(temporary, size: 0)
    try file.write(encoded.array, at: 0)
    try file.sync()
    // The data files' names must be durable before the manifest's.
    try directory.sync()
    try directory.rename(temporary, to: Self.fileName)
    try directory.sync()
  }

  /// Removes the files of a backup that has failed, the manifest first.
  package static func discard(in directory: some SegmentDirectory) throws(StorageError) {
    let names = try directory.list()
    for prefix in [fileName, "partition-"] {
      for name in names where name.hasPrefix(prefix) { try directory.remove(name) }
    }
  }

  /// Reads every data file to its end. `progress` receives the size of each page.
  package func verify(in directory: some SegmentDirectory, progress: (Int) -> Void)
    throws(StorageError)
  {
    for at in partitions.indices {
      for plane in [Plane.cp, .ap] {
        var reader = try BackupFileReader(PartitionID(UInt16(at)), plane, of: self, in: directory)
        while let page = try reader.next() { progress(page.bytes) }
      }
    }
  }
}
