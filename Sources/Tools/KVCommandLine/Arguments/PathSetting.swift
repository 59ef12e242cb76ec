/// Resolves the value of a setting that names a file or a directory.
enum PathSetting {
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
