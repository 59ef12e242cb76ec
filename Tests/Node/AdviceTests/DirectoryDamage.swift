import Foundation
import KVBase
import KVFiles
import KVLog
import KVNodeContract
import KVNodeCore
import Testing

@testable import KVServer

/// Ways to damage the data directory of a stopped node.
enum DirectoryDamage {
  private static func segment(_ directory: String) throws -> URL {
    let log = directory + "/log"
    let names = try FileManager.default.contentsOfDirectory(atPath: log)
    return URL(filePath: log + "/" + (try #require(names.filter { !$0.contains("spare") }.max())))
  }

  /// Flips a bit in the middle of the log's contents.
  static func flipBit(inLogOf directory: String) throws {
    let file = try segment(directory)
    var bytes = try Data(contentsOf: file)
    let used = try #require(bytes.lastIndex { $0 != 0 })
    bytes[used / 2] ^= 0x40
    try bytes.write(to: file)
  }

  /// Corrupts the manifest, which lists the files of the state store.
  static func cutManifest(ofStateOf directory: String) throws {
    let state = directory + "/state"
    let names = try FileManager.default.contentsOfDirectory(atPath: state)
    let manifest = try #require(names.first { $0.hasPrefix("MANIFEST") })
    try Data("no manifest".utf8).write(to: URL(filePath: state + "/" + manifest))
  }

  // MARK: Formats

  static func filesWithFormat(_ directory: String) throws -> [URL] {
    [URL(filePath: directory + "/identity"), try segment(directory)]
  }

  /// Rewrites the file's header as a build with that format would have written it.
  static func setFormat(_ format: UInt8, of file: URL) throws {
    var bytes = [UInt8](try Data(contentsOf: file))
    if file.lastPathComponent == "identity" {
      // The identity's oldest valid format is 1.
      bytes[11] = format < LogFormat.version ? 0 : format
    } else {
      bytes[9] = format
      var checksum = XXH3.hash(Bytes(Array(bytes[..<56])))
      for at in 0..<8 {
        bytes[63 - at] = UInt8(truncatingIfNeeded: checksum)
        checksum >>= 8
      }
    }
    try Data(bytes).write(to: file)
  }

  // MARK: Votes

  /// Creates the directory of a node that has voted for node 2 during an unfinished bootstrap.
  static func makeVoter(_ id: UInt32, of nodes: UInt32, in directory: String) throws {
    var node = NodeConfiguration(
      node: NodeID(id), members: (1...nodes).map { .init(node: NodeID($0), address: "") },
      directoryID: 0)
    node.partitions = 4
    var configuration = ServerConfiguration(
      node: node, dataDirectory: directory, listen: "127.0.0.1:0")
    let stores = try OpenedStores(&configuration, log: { _ in })
    let voters = (1...nodes).map { ReplicaID(node: NodeID($0)) }
    try stores.log.append([
      .reset(
        .meta, generation: Generation(1), index: .zero, term: .zero,
        configuration: GroupConfiguration(voters: voters)),
      .hardState(.meta, HardState(term: Term(1), vote: voters[1])),
    ])
    try stores.log.sync()
    stores.directory.release()
  }
}
