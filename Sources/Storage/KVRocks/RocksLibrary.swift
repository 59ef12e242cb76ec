internal import CRocksVersion
package import KVBase

/// The RocksDB library that the process has loaded. It can differ from that of the build.
package enum RocksLibrary {
  static var version: String { unsafe String(cString: rocks_loaded_version()) }

  /// Throws if the library's compactions can drop rows. `CRocksVersion` has the same rule for the
  /// build.
  package static func check() throws(StorageError) { try check(version) }

  static func check(_ version: String) throws(StorageError) {
    let numbers = version.split(separator: ".").compactMap { Int($0) }
    guard numbers.first == 8, numbers.lexicographicallyPrecedes([8, 5, 1]) else { return }
    throw .foreign(
      "RocksDB \(version) can lose data if a read fails during a compaction: upgrade the library "
        + "to 8.5.1 or later")
  }
}
