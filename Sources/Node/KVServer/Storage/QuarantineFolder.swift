internal import KVBase
internal import KVFiles

/// The folder `quarantine` of a data directory.
struct QuarantineFolder: Sendable {
  private let path: String

  init(in directory: String) { path = directory + "/quarantine" }

  /// See `SaveRows`.
  @Sendable func save(_ lines: [UInt8], of group: GroupID, areFirst: Bool) throws(StorageError) {
    let name = group.partition.map { "partition-\($0.rawValue).jsonl" } ?? "meta.jsonl"
    guard areFirst else { return try Files.append(lines, to: name, in: path) }
    try Files.makeDirectory(path)
    try Files.replace(name, in: path, with: lines)
  }
}
