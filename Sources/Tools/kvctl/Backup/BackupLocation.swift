internal import Glibc
internal import KVArchive
internal import KVBackup
internal import KVBackupClient
internal import KVBase
internal import KVClient
internal import KVCommandLine
internal import KVFiles
internal import KVRestore

/// The place that a backup command names, and its encryption key.
struct BackupLocation {
  static let source = Positional(
    "PATH", "the backup's directory or file, s3://BUCKET/KEY, or - for standard input")
  static let keyFlag = Flag(
    "encryption-key-file", value: "FILE",
    "the key that encrypts and authenticates the backup, as written by 'openssl rand -hex 32'")

  static let rateFlag: Flag = Flag(
    "rate", value: "BYTES", isSetting: false,
    "maximum bytes per second to read from the nodes, or 0 for no limit. The default is"
      + " \(ReadRate.least >> 20)MiB, or the nodes' transfer rate if that is higher, as it is while"
      + " the cluster is idle")

  static func rate(_ settings: Settings) throws(UsageError) -> ReadRate {
    try settings.bytes(rateFlag.name).map { .fixed(bytesPerSecond: $0) } ?? .automatic
  }

  let argument: String
  /// The location, for messages.
  let name: String
  private let object: S3Object?
  private let key: BackupKey?
  private let context: Context

  var isStandardStream: Bool { argument == "-" }

  var hasKey: Bool { key != nil }
  /// Whether the backup can be read only once.
  var isPipe: Bool {
    var status = stat()
    let exists: Bool = unsafe stat(argument, &status) == 0
    return isStandardStream || exists && status.st_mode & S_IFMT == S_IFIFO
  }

  /// Returns another backup with the same key, whose file may be readable only once.
  func other(at path: String) throws(UsageError) -> BackupLocation {
    try BackupLocation(path, context, isTarget: false, key: key)
  }

  /// Takes the command's first argument, unless `path` is given.
  init(_ context: Context, path: String? = nil, isTarget: Bool = false) throws(UsageError) {
    let argument: String = path ?? context.positional(0) ?? ""
    do {
      try self.init(argument, context, isTarget: isTarget)
    } catch {
      throw isTarget ? error : UsageError(error.description + Self.localPathAdvice(argument))
    }
  }

  private init(_ argument: String, _ context: Context, isTarget: Bool, key known: BackupKey? = nil)
    throws(UsageError)
  {
    guard !argument.isEmpty else { throw UsageError("the directory name is empty") }
    let scheme = PathSetting.scheme(of: argument)
    // A mistyped S3 URL must not become a directory either.
    if scheme != "s3", let other = scheme ?? (argument.lowercased().hasPrefix("s3:") ? "s3" : nil) {
      throw UsageError(
        "unsupported backup location that starts with '\(other):'; expected a local path,"
          + " s3://BUCKET/KEY, or - for a pipe to or from another tool")
    }
    object = scheme == nil ? nil : try S3Object(argument, environment: Console.environment)
    self.argument = argument
    self.context = context
    name = argument != "-" ? argument : isTarget ? "standard output" : "standard input"
    if argument == "-", isTarget ? Console.isOutputTerminal : Console.isInputTerminal {
      throw UsageError("\(name) is a terminal, and a backup is binary; use a pipe or a redirection")
    }
    let keyFile = context.settings.text(Self.keyFlag.name)
    if argument == "-", keyFile == "-", !isTarget {
      throw UsageError("the backup and its key cannot both come from standard input")
    }
    key = if known == nil, let keyFile { try BackupKey(file: keyFile) } else { known }
  }

  /// The location without symbolic links, divided before its last component.
  var parts: (folder: String, name: String) {
    var path: String = argument
    if object == nil, let resolved = unsafe realpath(argument, nil) {
      path = unsafe String(cString: resolved)
      unsafe free(resolved)
    }
    let cut: String.Index =
      path.utf8.lastIndex(of: UInt8(ascii: "/")).map(path.utf8.index(after:)) ?? path.startIndex
    return (String(path[..<cut]), String(path[cut...]))
  }

  /// An encrypted directory can also be given as the archive in it.
  func sibling(named name: String) throws(UsageError) -> BackupLocation {
    let (folder, own): (String, String) = parts
    let isInside: Bool =
      object == nil && own == DirectoryArchive.fileName && !Files.exists(folder + name)
    return try other(at: folder + (isInside ? "../" : "") + name)
  }

  // MARK: Writing

  func create() throws -> any BackupTarget {
    if isStandardStream { return ArchiveWriter(to: ArchiveFile.standardOutput, key: key) }
    if let object {
      let upload = try S3Upload(object, try S3Storage(context.settings))
      Self.beforeTermination(upload.abort)
      return ArchiveWriter(to: upload, key: key)
    }
    try Files.makeDirectory(argument)
    let directory = try PosixDirectory(argument)
    guard try directory.list().isEmpty else {
      throw KVError(
        .rejected, .alreadyExists, "directory is not empty: \(name); use a new one for each backup")
    }
    directory.makePrivate()
    // The files are evicted from the page cache, so that they do not displace a local node's data.
    guard let key else { return DirectoryTarget(directory) { $0.evictFromCache() } }
    return ArchiveWriter(to: try DirectoryArchive(directory), key: key)
  }

  /// Runs `cleanUp` if a signal asks the process to end. A second signal ends it at once.
  private static func beforeTermination(_ cleanUp: @escaping @Sendable () -> Void) {
    let numbers = [SIGINT, SIGTERM, SIGHUP].filter { !Signals.isIgnored($0) }
    Signals.catchAll(numbers)
    Task {
      while true {
        await Signals.pause()
        guard let number = Signals.take().first else { continue }
        for number in numbers { signal(number, SIG_DFL) }
        cleanUp()
        Signals.unblock(number)
        raise(number)
        // The first process of a container ignores a signal that has no handler.
        _exit(128 + number)
      }
    }
  }

  // MARK: Reading

  /// Release 0.3.0 took `-` and URLs for local directories, which may still hold its backups.
  private static func localPathAdvice(_ argument: String) -> String {
    let isPath =
      argument != "-" && PathSetting.scheme(of: argument) == nil
      && !argument.lowercased().hasPrefix("s3:")
    let path = "./" + argument.split(separator: "/").joined(separator: "/")
    guard !isPath, Files.exists(path + "/") else { return "" }
    return ". To read the local directory of that name, use \(path)"
  }

  private func advised(_ error: any Error) -> any Error {
    let advice = Self.localPathAdvice(argument)
    if case StorageError.damaged(let text) = error { return StorageError.damaged(text + advice) }
    guard var failure = error as? KVError else { return error }
    failure.message += advice
    return failure
  }

  /// Reads the whole backup once. `progress` receives the rows so far and their share, if known.
  func verify(progress: (Int, Double?) -> Void) throws -> BackupManifest {
    do { return try readAll(progress: progress) } catch { throw advised(error) }
  }

  /// Opens only this backup, even if it is an increment.
  func open() throws -> BackupSource {
    do { return try openSource() } catch { throw advised(error) }
  }

  private func readAll(progress: (Int, Double?) -> Void) throws -> BackupManifest {
    if let object { return try S3Download(object).stream.verify(key: key, progress: progress) }
    if let file = try archiveFile() {
      return try file.sequential.verify(key: key, progress: progress)
    }
    let directory = try PosixDirectory(argument, isReadOnly: true)
    let manifest = try BackupManifest(in: directory)
    try BackupKey.check(key, isEncrypted: false, name: name)
    let (rows, bytes) = manifest.totals
    var read = 0
    try manifest.verify(in: directory) {
      read += $0
      let share = min(1, Double(read) / Double(bytes))
      // The manifest's counts are not verified yet. A row takes at least one byte.
      progress(Int(min(share * Double(rows), Double(read))), share)
    }
    return manifest
  }

  private func openSource() throws -> BackupSource {
    let archive: any StoredArchive
    if let object {
      archive = try S3Download(object)
    } else if let file = try archiveFile() {
      archive = try file.seekable(key: key)
    } else {
      let source = try BackupSource.opening(directory: argument)
      try BackupKey.check(key, isEncrypted: false, name: name)
      return source
    }
    let reader = try ArchiveReader(archive, key: key)
    return BackupSource(name: name, manifest: reader.manifest) { try reader.pages(of: $0, $1) }
  }

  /// Returns `nil` if the path is missing, or is a directory without an archive.
  private func archiveFile() throws -> ArchiveFile? {
    let isFile = isStandardStream || Files.exists(argument) && !Files.exists(argument + "/")
    let path = isFile ? argument : "\(argument)/\(DirectoryArchive.fileName)"
    let hasManifest = Files.exists("\(argument)/\(BackupManifest.fileName)")
    return isFile || Files.exists(path) && !hasManifest ? try ArchiveFile(reading: path) : nil
  }
}
