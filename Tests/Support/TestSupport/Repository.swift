package import Foundation

/// The checkout from which the tests were compiled.
package enum Repository {
  private static let root = URL(filePath: #filePath).resolvingSymlinksInPath()
    .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
    .deletingLastPathComponent()

  /// `path` is relative to the folder that holds `Package.swift`.
  package static func url(of path: String) -> URL { root.appending(path: path) }

  package static func text(of path: String) throws -> String {
    try String(contentsOf: url(of: path), encoding: .utf8)
  }

  /// Unpacks an archive of the repository into `folder`.
  package static func unpack(_ archive: String, into folder: String) throws {
    let result = try TestProgram(
      "/usr/bin/env", ["tar", "-xzmf", url(of: archive).path, "-C", folder]
    ).run()
    guard result.code == 0 else { throw SupportError("cannot unpack \(archive): \(result.text)") }
  }
}
