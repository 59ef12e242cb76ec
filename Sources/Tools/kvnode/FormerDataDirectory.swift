import KVCommandLine
import KVText

/// Keeps an upgraded node from silently changing its data directory.
///
/// Earlier releases did not split a config file at CRLF or CR. The following lines became part of
/// a comment or a value, so the node stored its data in the default directory or in one whose name
/// contains those lines.
enum FormerDataDirectory {
  /// Throws if the directory that earlier releases selected holds a node's data and is not the one
  /// that `settings` selects. `file` is the content of the config file.
  static func check(_ settings: Settings, file: [UInt8]) throws(UsageError) {
    guard let former = path(settings, file: file), Console.isFile(former + "/identity") else {
      return
    }
    throw UsageError(
      "ambiguous path for data-dir: earlier releases misread the CRLF or CR line endings of the"
        + " config file and used \"\(former.escaped)\", which holds a node's data. Choose the"
        + " directory with --data-dir, or set data-dir and save the file with LF line endings")
  }

  /// Returns the directory that earlier releases selected, if line endings made it differ.
  static func path(_ settings: Settings, file: [UInt8]) -> String? {
    guard file.contains(UInt8(ascii: "\r")), case .file = settings.setting("data-dir").origin
    else { return nil }
    // CRLF is a single `Character`, so this splits only at a bare LF.
    let lines = String(decoding: file, as: UTF8.self).split(separator: "\n")
    func value(_ name: String) -> String? {
      lines.first { $0.prefix { $0 != "=" }.trimmed == name }.map(ConfigFile.literal)
    }
    var id = settings.text("id")
    if case .file = settings.setting("id").origin { id = value("id") }
    guard let id = id.flatMap({ UInt32($0) }) else { return nil }
    let former = value("data-dir") ?? "./kvnode-\(id)"
    let current = settings.text("data-dir") ?? ""
    return former == current || former == "./" + current ? nil : former
  }
}
