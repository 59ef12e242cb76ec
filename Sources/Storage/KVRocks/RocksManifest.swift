internal import Glibc
internal import KVBase

/// Detects damaged record headers that RocksDB mistakes for the end of its MANIFEST. RocksDB would
/// open an older state and delete the newer SST files. Log replay does not always notice that,
/// because an idle ap replica has no later record that would reveal the gap.
///
/// The MANIFEST consists of 32 KiB blocks of records. A record has a 4-byte checksum, a 2-byte
/// length, a type byte and a payload. The checksum covers the type and the payload.
enum RocksManifest {
  private static let blockBytes = 32 << 10
  private static let headerBytes = 7
  /// Higher types occur only in write-ahead logs. RocksDB takes some of them for stale data.
  private static let lastType: UInt8 = 4

  /// Throws if a header is damaged. Leaves missing files and all other damage to RocksDB.
  static func check(in directory: String) throws(StorageError) {
    var name = ""
    try readBlocks(of: directory + "/CURRENT") { block, _ in
      name = String(decoding: block.dropLast(), as: UTF8.self)
    }
    let path = "\(directory)/\(name)"
    try readBlocks(of: path) { (block, offset) throws(StorageError) in
      var at = 0
      while at + headerBytes <= block.count {
        let end = at + headerBytes + Int(block[at + 4]) + Int(block[at + 5]) << 8
        if block[at + 6] > lastType || (end > block.count && isComplete(block[at...])) {
          throw .damaged("\(path) is damaged at offset \(offset + at): \(DirectoryAdvice.lostData)")
        }
        at = end
      }
    }
  }

  /// Whether the record's checksum matches at some length. If so, a length that points beyond the
  /// end of the file is damage, and not the result of a torn write.
  private static func isComplete(_ record: ArraySlice<UInt8>) -> Bool {
    let stored = record.prefix(4).reversed().reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
    var remainder = UInt32.max
    return record.dropFirst(headerBytes - 1).contains { byte in
      // CRC-32C, which RocksDB rotates and offsets before storing it.
      remainder ^= UInt32(byte)
      for _ in 0..<8 { remainder = (remainder >> 1) ^ ((remainder & 1) * 0x82F6_3B78) }
      let checksum = ~remainder
      return ((checksum >> 15) | (checksum << 17)) &+ 0xA282_EAD8 == stored
    }
  }

  private static func readBlocks(
    of path: String, _ visit: (_ block: [UInt8], _ offset: Int) throws(StorageError) -> Void
  ) throws(StorageError) {
    let file = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return }
    defer { close(file) }
    var block = [UInt8](repeating: 0, count: blockBytes)
    for offset in stride(from: 0, to: Int.max, by: blockBytes) {
      let count = unsafe pread(file, &block, blockBytes, off_t(offset))
      guard count > 0 else { return }
      try visit(Array(block.prefix(count)), offset)
    }
  }
}
