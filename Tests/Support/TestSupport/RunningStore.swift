internal import Foundation

/// The directory of a RocksDB store that is open.
package enum RunningStore {
  /// Maximum number of copies that may overlap with a write. The copy then fails.
  private static let copyAttempts = 1000

  /// Replaces `destination` with the files that a kill of the process would leave.
  ///
  /// A flush or compaction can start at any time. RocksDB only appends to its files, so a copy is
  /// consistent if their names and sizes have not changed meanwhile.
  package static func copy(from source: String, to destination: String) throws {
    let files = FileManager.default
    let isCopied = try Polling(times: copyAttempts, every: .milliseconds(1)).block {
      if files.fileExists(atPath: destination) { try files.removeItem(atPath: destination) }
      let before = try fileSizes(in: source)
      let copied = Result { try files.copyItem(atPath: source, toPath: destination) }
      guard try fileSizes(in: source) == before else { return false }
      try copied.get()
      return true
    }
    guard isCopied else { throw SupportError("\(source) changed during \(copyAttempts) copies") }
  }

  /// A file that is deleted during the listing has the size -1.
  private static func fileSizes(in directory: String) throws -> [String: Int] {
    var sizes: [String: Int] = [:]
    for name in try FileManager.default.contentsOfDirectory(atPath: directory) {
      let values = try? URL(filePath: "\(directory)/\(name)").resourceValues(forKeys: [.fileSizeKey]
      )
      sizes[name] = values?.fileSize ?? -1
    }
    return sizes
  }
}
