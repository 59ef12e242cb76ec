import KVBase
import KVCommandLine
import KVLeaderless
import KVServer
internal import KVText

/// `kvnode export`: prints the writes of an ap keyspace that may exist only in one stopped node's
/// data directory, typically one that was declared lost.
enum ExportCommand {
  static let spec = CommandSpec(
    "kvnode export", "print a stopped node's possibly unreplicated ap writes",
    examples: [
      ("kvnode export --id 3 --keyspace carts left.jsonl", "save the writes for 'kvctl import'")
    ],
    positionals: [
      Positional("FILE", optional: true, "output file, or - for standard output (the default)")
    ],
    flags: NodeFlags.flags.filter { ["id", "data-dir"].contains($0.name) } + [
      Flag("keyspace", value: "NAME", default: "default", "an ap keyspace, by name or by id")
    ],
    notes: [
      "Use this command to recover writes from a data directory that was declared lost. It prints"
        + " each value unless the node knew that all replicas had it, and the writes that it"
        + " holds for a sloppy keyspace. A recently deleted key has a line with \"deleted\":true."
        + " FILE gets the mode 0600, and is replaced only after all records are written.",
      "Review the lines before you import them. An import is a new write: it overwrites any later"
        + " write or deletion of that key. \"written_at_ms\" is the time of the original write."
        + " An import reports each deletion as a failed record, and deletes nothing.",
    ])

  static func run(_ settings: Settings) throws(UsageError) {
    guard let id = try settings.integer("id", in: UInt32(1)...65_535) else {
      throw UsageError("--id is missing: specify the id of the node that owns the data directory")
    }
    do {
      var output = try ExportFile.open(settings.positionals.first ?? "-")
      let directory: String = settings.text("data-dir") ?? "./kvnode-\(id)"
      var count = 0
      try UnstableRecords.asOwner(of: directory) {
        var records = try UnstableRecords(
          directory: directory, node: NodeID(id), keyspace: settings.text("keyspace") ?? "default")
        while let page = try records.next() {
          for (key, values) in page {
            let deletion: JSON = .object(JSON.members("key", key) + [.init("deleted", .bool(true))])
            let lines: [JSON] = values.isEmpty ? [deletion] : values.map { json(key, $0) }
            for line in lines { try output.write(line: Array(line.line.utf8)) }
            count += lines.count
          }
        }
      }
      try output.commit()
      Console.err("\(Measure.records(count)) exported")
    } catch let error as UsageError {
      throw error
    } catch {
      Console.reportError("kvnode", ((error as? StorageError)?.withRemedy ?? "\(error)").escaped)
      ExitCode.other.exitImmediately()
    }
  }

  private static func json(_ key: Bytes, _ value: VersionedValue) -> JSON {
    var all = JSON.members("key", key) + JSON.members("value", value.value ?? Bytes())
    all.append(.init("written_at_ms", .unsigned(value.version.time.milliseconds)))
    if value.expiry > .zero {
      all.append(.init("expires_at_ms", .unsigned(value.expiry.milliseconds)))
    }
    return .object(all)
  }
}
