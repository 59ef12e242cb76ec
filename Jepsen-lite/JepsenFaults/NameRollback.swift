internal import Glibc

/// Undoes one directory operation. All later operations must already have been undone.
struct NameRollback {
  let change: Journal.NameChange
  /// The undo journal's directory, which holds backup links to removed files.
  let kept: String

  /// Returns false if there was nothing to undo because the process died before the operation.
  func run(_ report: inout PowerLossReport) throws(FaultError) -> Bool {
    switch change.kind {
    case .create, .link, .makeDirectory:
      guard exists(change.path) else { return false }
      try Folder.remove(change.path)
    case .unlink:
      guard !exists(change.path) else { return false }
      try restore(change.path, &report)
    case .removeDirectory:
      guard !exists(change.path) else { return false }
      guard unsafe mkdir(change.path, 0o755) == 0 else { throw .system("create \(change.path)") }
    case .rename:
      guard !exists(change.path), exists(change.newPath) else { return false }
      guard unsafe rename(change.newPath, change.path) == 0 else {
        throw .system("rename \(change.newPath) to \(change.path)")
      }
      if !change.kept.isEmpty { try restore(change.newPath, &report) }
    }
    return true
  }

  private func restore(_ path: String, _ report: inout PowerLossReport) throws(FaultError) {
    guard !change.kept.isEmpty else {
      report.caveats.append("the removal of \(path) could not be undone (no copy was saved)")
      return
    }
    guard unsafe rename("\(kept)/\(change.kept)", path) == 0 else {
      throw .system("restore \(path)")
    }
  }

  private func exists(_ path: String) -> Bool {
    var status = stat()
    return unsafe lstat(path, &status) == 0
  }
}
