internal import Glibc
internal import KVBase
internal import KVFiles

/// Exclusive access to a certificate directory, in which several files change together.
///
/// `commit` writes the new files to the folder `.staging` and renames it to `.committed`. A failure
/// before that rename changes nothing. The files then move into place, and if that is interrupted,
/// the next user of the directory finishes it. The order of the moves ensures that a key never lies
/// beside a certificate that does not match it.
final class StagedDirectory {
  static let authority = "ca.crt"
  static let authorityKey = "ca.key"

  let path: String
  private let lock: Int32
  private var staging: String { path + "/.staging" }
  private var committed: String { path + "/.committed" }

  init(_ path: String) throws(StorageError) {
    self.path = path
    lock = unsafe open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    try Self.check(lock >= 0, "cannot open directory \(path)")
    guard flock(lock, LOCK_EX | LOCK_NB) == 0 else {
      try Self.check(errno == EWOULDBLOCK, "cannot lock \(path)")
      throw .io("\(path) is in use by another process: try again when it has finished")
    }
    try discardStaging()
    if Files.exists(committed) { try moveIntoPlace() }
  }

  deinit { Files.unlock(lock) }

  /// Creates or replaces the files. Every key must come with its certificate.
  func commit(_ files: [(name: String, content: [UInt8])]) throws(StorageError) {
    do throws(StorageError) {
      try Self.check(unsafe mkdir(staging, 0o700) == 0, "cannot write to \(path)")
      for (name, content) in files { try stage(name, content) }
      try Files.syncDirectory(staging)
      try Self.move(staging, to: committed)
    } catch {
      // The next user of the directory tries again, and the first error is the useful one.
      try? discardStaging()
      throw .io("\(error); no file was changed")
    }
    try moveIntoPlace()
  }

  /// A replacement keeps the owner and the permissions of the old file, so that a node can still
  /// read it. A key never keeps access for all users, and is private if its owner cannot be kept.
  private func stage(_ name: String, _ content: [UInt8]) throws(StorageError) {
    let problem = "cannot write \(path)/\(name)"
    let file = unsafe open("\(staging)/\(name)", O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    try Self.check(file >= 0, problem)
    defer { close(file) }
    var old = stat()
    if unsafe stat("\(path)/\(name)", &old) == 0, fchown(file, old.st_uid, old.st_gid) == 0 {
      let mask: mode_t = name.hasSuffix(".key") ? 0o660 : 0o666
      try Self.check(fchmod(file, old.st_mode & mask) == 0, problem)
    } else if name.hasSuffix(".crt") {
      try Self.check(fchmod(file, 0o644) == 0, problem)
    }
    var rest = content
    while !rest.isEmpty {
      let count = unsafe write(file, rest, rest.count)
      try Self.check(count > 0, problem)
      rest.removeFirst(count)
    }
    try Self.check(fsync(file) == 0, problem)
  }

  private func moveIntoPlace() throws(StorageError) {
    let names = try Files.names(in: committed)
    // The CA file moves before its key, because it lists both the old and the new CA.
    let keys = names.filter { $0.hasSuffix(".key") }
    let certificates = names.filter { !keys.contains($0) && $0 != Self.authority }
    try Files.syncDirectory(path)
    for key in keys where key != Self.authorityKey {
      try Files.remove(key.dropLast(3) + "crt", in: path)
    }
    for step in [names.filter { $0 == Self.authority }, keys, certificates] where !step.isEmpty {
      for name in step { try Self.move("\(committed)/\(name)", to: "\(path)/\(name)") }
      try Files.syncDirectory(path)
    }
    try Self.check(unsafe rmdir(committed) == 0, "cannot remove \(committed)")
  }

  private func discardStaging() throws(StorageError) {
    guard Files.exists(staging) else { return }
    for name in try Files.names(in: staging) { try Files.remove(name, in: staging) }
    try Self.check(unsafe rmdir(staging) == 0, "cannot remove \(staging)")
  }

  private static func move(_ source: String, to target: String) throws(StorageError) {
    try check(unsafe rename(source, target) == 0, "cannot rename \(source) to \(target)")
  }

  private static func check(_ hasSucceeded: Bool, _ problem: @autoclosure () -> String)
    throws(StorageError)
  {
    guard !hasSucceeded else { return }
    let reason = unsafe String(cString: strerror(errno))
    throw .io("\(problem()): \(reason)")
  }
}
