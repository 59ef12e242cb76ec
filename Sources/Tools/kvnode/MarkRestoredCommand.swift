internal import KVBase
internal import KVCommandLine
internal import KVFiles
internal import KVText

/// `kvnode mark-restored`: declares that a data directory comes from a disk snapshot.
enum MarkRestoredCommand {
  static let spec = CommandSpec(
    "kvnode mark-restored", "declare that a stopped node's disk was restored from a snapshot",
    examples: [("kvnode mark-restored --data-dir /var/lib/kvnode", "run this for every node")],
    flags: NodeFlags.flags.filter { ["id", "data-dir"].contains($0.name) },
    notes: [
      "A node detects a copied data directory by itself, but a snapshot of its disk looks like a"
        + " restart. Run this command for every node before you start any. New versions and"
        + " fencing tokens are then higher than those that the cluster issued after the snapshot."
    ])

  static func run(_ settings: Settings) throws(UsageError) {
    let id = try settings.integer("id", in: UInt32(1)...65_535)
    guard let path = settings.text("data-dir") ?? id.map({ "./kvnode-\($0)" }) else {
      throw UsageError("--data-dir is missing: specify the restored data directory")
    }
    guard DataDirectory.hasJoined(path) else {
      throw UsageError(
        "\(path.escaped) is not the data directory of a cluster's node: check --data-dir")
    }
    do {
      try DataDirectory.checkAccess(path)
      try OriginFile(in: path).save(asRestored: true)
      Console.out("marked \(path.escaped) as restored\n")
    } catch {
      Console.reportError("kvnode", error.withRemedy.escaped)
      ExitCode.other.exit()
    }
  }
}
