import Foundation
import KVBase
import KVCommand
import KVFiles
import KVLog
import KVNodeContract
import KVNodeCore
import KVState
import TestSupport
import Testing

@testable import KVServer

extension TemporaryDirectory {
  /// Returns the contents of every file, by relative path.
  func image(of name: String) throws -> [String: Data] {
    var image: [String: Data] = [:]
    let root = path + "/" + name
    let names = try FileManager.default.subpathsOfDirectory(atPath: root)
    for file in names {
      if let data = FileManager.default.contents(atPath: root + "/" + file) { image[file] = data }
    }
    return image
  }
}

@Suite(.ownProcess) struct DataDirectoryTests {
  static func configuration(
    _ path: String, node: UInt32 = 1, nodes: UInt32 = 1, partitions: Int = 4
  ) -> ServerConfiguration {
    var node = NodeConfiguration(
      node: NodeID(node),
      members: (1...max(node, nodes)).map {
        .init(node: NodeID($0), address: "127.0.0.1:\(7400 + $0)")
      }, directoryID: 0)
    node.partitions = partitions
    var configuration = ServerConfiguration(node: node, dataDirectory: path, listen: "127.0.0.1:0")
    configuration.segmentBytes = 4 << 20
    return configuration
  }

  /// Opens the directory, appends some hard states, and closes it.
  static func fill(_ configuration: ServerConfiguration) throws {
    var configuration = configuration
    let stores = try OpenedStores(&configuration, log: { _ in })
    let group = GroupConfiguration(voters: [ReplicaID(node: configuration.node.node)])
    try stores.log.append([
      .reset(
        GroupID(1), generation: Generation(1), index: .zero, term: .zero, configuration: group)
    ])
    for term in 1...20 {
      try stores.log.append([.hardState(GroupID(1), HardState(term: Term(UInt64(term))))])
      try stores.log.sync()
    }
    stores.directory.release()
  }

  @Test func aDirectoryIsRecoveredWhenItIsReopened() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    try Self.fill(Self.configuration(path))
    var again = Self.configuration(path)
    let stores = try OpenedStores(&again, log: { _ in })
    #expect(!stores.directory.isNew)
    #expect(again.node.directoryID != 0)
    let group = stores.recovery.groups.first { $0.group == GroupID(1) }
    #expect(group?.log.hardState.term == Term(20))
    stores.directory.release()
  }

  @Test func anotherNodesOrClustersDirectoryIsRefusedUntouched() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    try Self.fill(Self.configuration(path))
    let before = try temporary.image(of: "n1")
    for (other, advice) in [
      (Self.configuration(path, node: 2), .otherNode),
      (Self.configuration(path, nodes: 3), .otherSettings),
      (Self.configuration(path, partitions: 8), .otherSettings),
    ] as [(ServerConfiguration, DirectoryAdvice)] {
      var other = other
      #expect {
        try OpenedStores(&other, log: { _ in })
      } throws: { error in
        guard case .foreign(let text)? = error as? StorageError else { return false }
        return text.contains("\(advice)")
      }
    }
    #expect(try temporary.image(of: "n1") == before)
  }

  /// Only a digest of the settings is stored, so the node finds the difference by trying other
  /// values.
  @Test func theSettingThatDiffersBeforeBootstrapIsNamed() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    try Self.fill(Self.configuration(path))
    var copies = Self.configuration(path)
    copies.node.replication = 2
    var zoned = Self.configuration(path)
    zoned.node.members[0].zone = "east"
    var quorums = Self.configuration(path)
    quorums.node.defaultMode = .ap
    for (other, said) in [
      (
        Self.configuration(path, nodes: 3),
        "the --peers ids 1, but this node now has the --peers ids 1, 2, 3,"
      ),
      (
        Self.configuration(path, partitions: 8),
        "--partitions 4, but this node now has --partitions 8,"
      ),
      (copies, "--replication 3, but this node now has --replication 2,"),
      (zoned, "no --zones, but this node now has --zones,"),
      (quorums, "--mode cp, but this node now has --mode ap,"),
      (Self.configuration(path, nodes: 3, partitions: 8), "--zones or other ids, but this node"),
    ] {
      var other = other
      let error = #expect(throws: StorageError.self) { try OpenedStores(&other, log: { _ in }) }
      #expect(error?.description.contains("was created with " + said) == true)
    }
  }

  /// Otherwise later advice to delete the data directory could destroy unrelated files.
  @Test func aDirectoryWithUnrelatedFilesIsRefused() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    try FileManager.default.createDirectory(
      atPath: path + "/lost+found", withIntermediateDirectories: true)
    try Data("mine".utf8).write(to: URL(fileURLWithPath: path + "/thesis.txt"))
    var configuration = Self.configuration(path)
    let error = #expect(throws: StorageError.self) {
      try OpenedStores(&configuration, log: { _ in })
    }
    #expect(error?.description.contains("is not empty and is not a kvnode data directory") == true)
    #expect(error?.description.contains("thesis.txt") == true)
    #expect(try temporary.image(of: "n1").keys.sorted() == ["thesis.txt"])
    try FileManager.default.removeItem(atPath: path + "/thesis.txt")
    let stores = try OpenedStores(&configuration, log: { _ in })
    #expect(stores.directory.isNew)
    stores.directory.release()
  }

  /// After bootstrap, the cluster map overrides the flags, and the directory keeps its creation
  /// digest.
  @Test func aBootstrappedDirectoryOpensWithDifferentFlags() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    var first = Self.configuration(path, nodes: 3)
    let made = first.node.creationDigest
    do {
      let stores = try OpenedStores(&first, log: { _ in })
      var directory = stores.directory
      try directory.setClusterID(77)
      directory.release()
    }
    for var other in [
      Self.configuration(path), Self.configuration(path, nodes: 5),
      Self.configuration(path, nodes: 3, partitions: 8),
    ] {
      #expect(other.node.creationDigest != made)
      let stores = try OpenedStores(&other, log: { _ in })
      #expect(other.node.clusterID == 77)
      #expect(other.node.directoryID == first.node.directoryID)
      #expect(other.node.creationDigest == made)
      #expect(stores.directory.identity.creationDigest == made)
      stores.directory.release()
    }
    // A different node ID is still refused.
    var stranger = Self.configuration(path, node: 2, nodes: 3)
    #expect {
      try OpenedStores(&stranger, log: { _ in })
    } throws: {
      "\($0)".contains("belongs to node 1")
    }
  }

  /// The log determines a node's replicas. Different flags must not create additional ones.
  @Test func replicasAreRecoveredFromTheLog() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    var first = Self.configuration(path, nodes: 3)
    do {
      let stores = try OpenedStores(&first, log: { _ in })
      #expect(stores.recovery.isBlank)
      let voters = (1...3).map { ReplicaID(node: NodeID(UInt32($0))) }
      for group in [0, 3] as [UInt32] {
        try stores.log.append([
          .reset(
            GroupID(group), generation: Generation(1), index: .zero, term: .zero,
            configuration: GroupConfiguration(voters: voters))
        ])
      }
      try stores.log.sync()
      var directory = stores.directory
      try directory.setClusterID(77)
      directory.release()
    }
    var other = Self.configuration(path, partitions: 8)
    let stores = try OpenedStores(&other, log: { _ in })
    #expect(stores.recovery.groups.map(\.group) == [GroupID(0), GroupID(3)])
    for group in stores.recovery.groups {
      #expect(group.status.configuration.voters.map(\.node.rawValue) == [1, 2, 3])
      #expect(group.status.meta == (group.group == .meta ? .empty : nil))
    }
    stores.directory.release()
  }

  @Test func aDirectoryInUseIsRefused() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    var first = Self.configuration(path)
    let stores = try OpenedStores(&first, log: { _ in })
    var second = Self.configuration(path)
    #expect {
      try OpenedStores(&second, log: { _ in })
    } throws: {
      "\($0)".contains("in use by another kvnode")
    }
    stores.directory.release()
  }

  @Test func damageInTheMiddleOfTheLogIsRefusedUntouched() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    try Self.fill(Self.configuration(path))
    let log = path + "/log"
    let segment = try #require(
      FileManager.default.contentsOfDirectory(atPath: log).sorted().first)
    let file = try FileHandle(forUpdating: URL(fileURLWithPath: log + "/" + segment))
    let all = try #require(try file.readToEnd())
    let used = try #require(all.lastIndex { $0 != 0 })
    try file.seek(toOffset: UInt64(used / 2))
    try file.write(contentsOf: Data([all[used / 2] ^ 0x40]))
    try file.close()
    let before = try temporary.image(of: "n1")
    var again = Self.configuration(path)
    #expect {
      try OpenedStores(&again, log: { _ in })
    } throws: { error in
      guard case .damaged(let text)? = error as? StorageError else { return false }
      return text.contains(segment)
    }
    #expect(try temporary.image(of: "n1") == before)
  }

  @Test func aDamagedIdentityIsRefused() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    try Self.fill(Self.configuration(path))
    let file = path + "/identity"
    var bytes = try #require(FileManager.default.contents(atPath: file))
    bytes[20] ^= 1
    try bytes.write(to: URL(fileURLWithPath: file))
    var again = Self.configuration(path)
    #expect {
      try OpenedStores(&again, log: { _ in })
    } throws: {
      "\($0)".contains("is damaged")
    }
  }

  @Test func aNewerFormatIsRefused() throws {
    var bytes = IdentityFormat.encode(
      Identity(node: NodeID(1), clusterID: 2, creationDigest: 3, directoryID: 4))
    bytes[11] = 9
    #expect {
      try IdentityFormat.decode(bytes, file: "identity")
    } throws: {
      "\($0)".contains("\(DirectoryAdvice.newerFormat)")
    }
  }

  @Test func goldenBytesOfAnIdentity() {
    let bytes = IdentityFormat.encode(
      Identity(node: NodeID(1), clusterID: 2, creationDigest: 3, directoryID: 4))
    let expected = [
      "4b564e4f44454944", "00000001", "00000001", "0000000000000002", "0000000000000003",
      "0000000000000004",
    ].joined()
    #expect(bytes.count == 48)
    #expect(Bytes(bytes)[0..<40].hexadecimal == expected)
  }
}
