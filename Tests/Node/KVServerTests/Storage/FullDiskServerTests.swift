import Glibc
import KVBase
import KVCommand
import KVFiles
import KVNodeContract
import KVState
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct FullDiskServerTests {
  @Test func theBallastFollowsTheCoreAndAFullNodeStarts() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    var configuration = DataDirectoryTests.configuration(path, partitions: 1)
    let ballast = Ballast(in: path)
    func run(reserve: Int, until isDone: (LiveNode) throws -> Bool) throws {
      configuration.node.diskReserveBytes = reserve
      let node = try LiveNode(configuration)
      defer { node.shutDown() }
      #expect(try LiveNode.wait { try isDone(node) })
    }
    try run(reserve: 4 << 20) { node in
      node.put("key", "value")
      return try node.value(of: "key") != nil && ballast.allocatedBytes >= 1 << 20
    }
    // No disk has this much free space.
    try run(reserve: 1 << 60) { node in
      node.send(.mutate(keyspace: .default, key: "key", .delete()))
      return try node.value(of: "key") == nil && !Files.exists(path + "/ballast")
    }
    // RocksDB aborts the process if it logs a line after a failed write to this file.
    #expect(try Files.read(path + "/state/LOG", limit: 1 << 20) == [])
  }

  @Test func theLogCountsSeparatelyOnlyOnAnotherFileSystem() throws {
    let temporary = try TemporaryDirectory()
    for name in ["state", "log"] { try Files.makeDirectory("\(temporary.path)/\(name)") }
    #expect(VolumeMeter(directory: temporary.path).volumes.map(\.contents) == [.state])
  }

  @Test func commitMarksThatCannotBeUpdatedAreRemoved() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    let directory = try DataDirectory.open(path, node: NodeID(1), creationDigest: 1, directoryID: 2)
    defer { directory.release() }
    try directory.commit()
    #expect(try directory.save(CommitMarks(directoryID: 2, start: 1)))
    let status = unsafe symlink("/dev/full", path + "/committed.new")
    try #require(status == 0)
    // Marks of the same size need no new file.
    var marks = CommitMarks(directoryID: 2, start: 2)
    #expect(try directory.save(marks))
    #expect(try DataDirectory.commitMarks(in: directory.path) == marks)
    marks.marks.append(CommitMarks.Mark(group: .meta, index: LogIndex(1), term: Term(1)))
    #expect(try !directory.save(marks))
    #expect(try DataDirectory.commitMarks(in: directory.path) == nil)
  }

  @Test func aFailedBallastAllocationIsRetried() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    var meter = VolumeMeter(directory: path)
    func tick() {
      if let job = meter.tick(logBytes: 0, ballastBytes: 1 << 20) { meter.finished(job()) }
    }
    // The first allocation fails because the directory is missing.
    tick()
    try Files.makeDirectory(path)
    #expect(Ballast(in: path).allocatedBytes == 0)
    for _ in 0..<VolumeMeter.ballastRetryTicks { tick() }
    #expect(Ballast(in: path).allocatedBytes >= 1 << 20)
  }

  @Test func runningOutOfSpaceNamesTheRemedy() {
    let error = StorageError.io("RocksDB flush: IO error: No space left on device")
    #expect(error.withRemedy.contains("free or add disk space"))
    #expect(!StorageError.io("Input/output error").withRemedy.contains("disk space"))
  }
}
