/// Resolves the value of a setting that names a file or a directory.
package enum PathSetting {
  /// Returns the scheme in lowercase if `path` is a URL.
  package static func scheme(of path: String) -> String? {
    let name = path.prefix { $0.isASCII && ($0.isLetter || $0.isNumber || "+-.".contains($0)) }
    let isURL = name.first?.isLetter == true && path.utf8.starts(with: "\(name)://".utf8)
    return isURL ? name.lowercased() : nil
  }

  /// Refuses a URL, which the system would take for a path in a directory such as `s3:`. The
  /// message shows only the scheme, because the rest can contain a password.
  package static func refuseURL(_ path: String, for source: String) throws(UsageError) {
    guard let scheme = scheme(of: path) else { return }
    throw UsageError("unsupported URL for \(source): expected a local path, not \(scheme)://")
  }

  /// Refuses a URL and `-`, which a user would not expect to become a directory.
  package static func requireDirectory(_ path: String, for source: String) throws(UsageError) {
    try refuseURL(path, for: source)
    guard path == "-" else { return }
    throw UsageError("\(source) cannot be a pipe: expected a local directory, not '-'")
  }

  /// Returns `path` with a leading `~` replaced by `home`. A shell does not do this in a config
  /// file, in a quoted variable or in `--flag=~/x`.
  ///
  /// - Parameters:
  ///   - source: Names the setting in an error message.
  ///   - literal: The path as it was written, including any comment and single quotes. Earlier
  ///     releases used that name. If it exists, it may hold a node's data and must not be bypassed.
  static func resolve(_ path: String, for source: String, home: String?, literal: String? = nil)
    throws(UsageError) -> String
  {
    guard !path.isEmpty else { throw UsageError("\(source) is empty: expected a path") }
    // Earlier releases created such a path, and it may hold a node's data.
    if scheme(of: path) != nil, !Console.isFile(path) { try refuseURL(path, for: source) }
    let resolved = try expand(path, for: source, home: home)
    let literal = literal ?? path
    guard resolved == literal || !Console.isFile(literal) else {
      throw UsageError(
        "ambiguous path for \(source): it means \"\(RawText.escaped(resolved))\", but a file or"
          + " directory with the literal name \"\(RawText.escaped(literal))\" exists. Move it to"
          + " the intended path, or give its absolute path in double quotes")
    }
    return resolved
  }

  private static func expand(_ path: String, for source: String, home: String?) throws(UsageError)
    -> String
  {
    let scalars = path.unicodeScalars
    guard scalars.first == "~" else { return path }
    func refusal(_ reason: String) -> UsageError {
      UsageError(
        "can't expand '\(RawText.escaped(path))' for \(source): \(reason); write the full path")
    }
    guard path == "~" || scalars.starts(with: "~/".unicodeScalars) else {
      guard scalars.contains("/") else { return path }
      throw refusal("~USER is not supported")
    }
    guard let home, !home.isEmpty else { throw refusal("HOME is not set") }
    try RawText.requireUTF8(home, for: "HOME")
    return home + String(scalars.dropFirst())
  }
}
