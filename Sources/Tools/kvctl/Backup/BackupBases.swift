internal import KVArchive
internal import KVBackup
internal import KVBackupClient
internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCommandLine

/// Finds the bases of an increment among the values of `--base`, or else next to the increment.
struct BackupBases {
  static let flag: Flag = Flag(
    "base", value: "PATH", repeats: true, isSetting: false,
    "a backup that the increment needs, if it is not next to the increment. Give the flag once for"
      + " each such backup")

  static let pipeReason: String = "a pipe has no folder in which to look for it"

  let given: [BackupLocation]

  /// The bases have the encryption key of `location`.
  init(of location: BackupLocation, _ context: Context) throws(UsageError) {
    var given: [BackupLocation] = []
    for path in context.settings.setting(Self.flag.name).values {
      guard path != "-", case let base = try location.other(at: path), !base.isPipe else {
        throw UsageError("a base cannot be a pipe; save it in a file")
      }
      given.append(base)
    }
    self.given = given
  }

  func chain(endingWith newest: BackupLocation) throws -> BackupChain {
    let others: [(location: BackupLocation, source: BackupSource)] =
      try given.filter { $0.argument != newest.argument }.map { ($0, try $0.open()) }
    var increment: BackupLocation = newest
    return try BackupChain(try newest.open()) { base in
      if let found = others.first(where: { $0.source.manifest.id == base.id }) {
        increment = found.location
        return found.source
      }
      if increment.isPipe { throw missing(base, of: increment, Self.pipeReason) }
      let next: BackupLocation = try increment.sibling(named: base.name)
      defer { increment = next }
      do {
        return try next.open()
      } catch StorageError.damaged(let reason), StorageError.io(let reason) {
        throw missing(base, of: increment, reason)
      }
    }
  }

  func missing(_ base: BackupManifest.Base, of increment: BackupLocation, _ reason: String)
    -> StorageError
  {
    let others: String = given.isEmpty ? "" : ", and no value of --base is that backup"
    return .damaged(
      "\(increment.name) is an increment, and its base '\(base.name)' cannot be read: \(reason)"
        + "\(others); give its location with --base")
  }

  /// Opens the chain for a new increment in the cluster with `map`. Returns `nil` without `--base`.
  func extendedChain(in map: ClusterMap) throws -> (chain: BackupChain, base: BackupManifest.Base)?
  {
    guard let newest: BackupLocation = given.first else { return nil }
    func refusal(_ reason: String, remedy: String = "; omit --base for a full backup") -> KVError {
      KVError(.rejected, .conditionFailed, "unusable base: \(reason)\(remedy)")
    }
    let chain: BackupChain
    do {
      chain = try self.chain(endingWith: newest)
    } catch StorageError.foreign(let reason) {
      // No advice may lead to a backup without encryption.
      guard newest.hasKey else { throw refusal(reason, remedy: "") }
      let advice: String = BackupKey.adviceToOmitKey
      throw refusal(String(reason.dropLast(reason.hasSuffix(advice) ? advice.count : 0)))
    }
    if let reason: String = chain.refusal(ofIncrementIn: map) { throw refusal(reason) }
    guard let base = BackupManifest.Base(id: chain.links[0].manifest.id, name: newest.parts.name)
    else { throw refusal("\(newest.name) has no name that an increment can store") }
    return (chain, base)
  }
}
