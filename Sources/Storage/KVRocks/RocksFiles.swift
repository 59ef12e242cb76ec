internal import Glibc

/// Finds files in the store's directory.
enum RocksFiles {
  /// Returns the paths of the files whose names match a shell pattern.
  static func matching(_ pattern: String, in directory: String) -> [String] {
    var found = unsafe glob_t()
    defer { unsafe globfree(&found) }
    let escaped = directory.map { "*?[\\".contains($0) ? "\\\($0)" : "\($0)" }.joined()
    guard unsafe glob("\(escaped)/\(pattern)", 0, nil, &found) == 0 else { return [] }
    var paths: [String] = []
    for at in unsafe 0..<Int(found.gl_pathc) {
      if let path = unsafe found.gl_pathv[at] { paths.append(unsafe String(cString: path)) }
    }
    return paths
  }
}
