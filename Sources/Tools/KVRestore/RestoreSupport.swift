internal import KVBackup
package import KVBackupClient
package import KVBase
package import KVCommandLine
internal import KVFiles

extension Restorer {
  package static let keepTokensFlag = Flag(
    "keep-tokens", isSetting: false,
    "keep the restored tokens valid, including any that were revoked later (default: disable them)")
}

extension BackupSource {
  package static func opening(directory: String) throws(StorageError) -> BackupSource {
    let manifest = try BackupManifest(in: PosixDirectory(directory, isReadOnly: true))
    return BackupSource(name: directory, manifest: manifest) { partition, plane in
      var reader = try BackupFileReader(
        partition, plane, of: manifest, in: PosixDirectory(directory, isReadOnly: true))
      return { try reader.next() }
    }
  }
}

extension RestoredUsers {
  /// The report for the operator. It is empty if the backup has no users or roles.
  package var sentences: [String] {
    guard !users.isEmpty || !roles.isEmpty || !kept.isEmpty else { return [] }
    let counts = [Measure.counted(users.count, "user"), Measure.counted(roles.count, "role")]
    var sentences = ["Restored \(counts.joined(separator: " and "))."]
    if !kept.isEmpty {
      sentences.append(
        "The cluster kept its own user or role for these names: \(kept.joined(separator: ", ")).")
    }
    if disabledTokens > 0 {
      sentences.append(
        "Disabled \(Measure.counted(disabledTokens, "restored token")). Generate new ones with"
          + " 'kvctl user token NAME'.")
    }
    return sentences
  }
}
