package import Foundation

/// A new, empty directory that is removed when this object is released.
package final class TemporaryDirectory: Sendable {
  package let path: String

  package var url: URL { URL(filePath: path) }

  package init() throws {
    path = FileManager.default.temporaryDirectory.appending(path: "kvstore-\(UUID())").path
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
  }

  deinit { try? FileManager.default.removeItem(atPath: path) }
}
