import Foundation
import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import TestSupport
import Testing

@testable import KVLoop
@testable import KVServer

/// Tests the messages of a node that cannot start, or whose flags probably do not have the intended
/// effect.
@Suite(.ownProcess) struct StartTests {
  private func refusal(listen: String) throws -> String {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/n1"
    var configuration = DataDirectoryTests.configuration(path)
    configuration.listen = listen
    configuration.listenNameTimeout = .milliseconds(300)
    let error = try #require(throws: Server.StartError.self) {
      _ = try Server(configuration, log: { _ in }, onStop: { _ in })
    }
    #expect(!FileManager.default.fileExists(atPath: path), "a refused start left a directory")
    return error.description
  }

  @Test func anAddressInUseIsReported() throws {
    let occupant = try LoopbackSocket(backlog: 1)
    let text = try refusal(listen: "127.0.0.1:\(occupant.port)")
    #expect(
      text.hasPrefix("127.0.0.1:\(occupant.port) is in use by another program"), "\(text)")
  }

  @Test func anAddressOfAnotherMachineIsReported() throws {
    // TEST-NET-1 of RFC 5737 is assigned to no machine.
    let text = try refusal(listen: "192.0.2.1:7401")
    #expect(text.hasPrefix("192.0.2.1:7401 is not an address of this machine"), "\(text)")
    #expect(text.contains("0.0.0.0:7401"))
  }

  @Test func aNameThatDoesNotResolveIsReported() throws {
    let text = try refusal(listen: "nobody.invalid:7401")
    #expect(text.hasPrefix("can't resolve the listen host 'nobody.invalid'"), "\(text)")
    #expect(try refusal(listen: "7401").contains("is not HOST:PORT"))
  }

  @Test func aNameThatResolvesLateIsWaitedFor() throws {
    var lookups = 0
    var lines: [String] = []
    let found = try ListenAddress.find("db1:7401", timeout: .seconds(600)) {
      lines.append($0)
    } resolve: { (address) throws(LoopError) in
      lookups += 1
      guard lookups == 3 else { throw LoopError(.nameNotFound, attempt: "listen on \(address)") }
      return HostPort(host: "127.0.0.1", port: address.port)
    }
    #expect(found.description == "127.0.0.1:7401")
    #expect(lines.count == 1 && lines[0].contains("can't resolve the listen host 'db1' yet"))
  }

  @Test func aNameOfThisMachineCanBeListenedOn() throws {
    let found = try ListenAddress.find("localhost:0")
    #expect(found.description == "127.0.0.1:0")
  }

  // MARK: Notices

  private static func map(_ nodes: Set<UInt32>) -> ClusterMap {
    let members = nodes.sorted().map {
      MemberRecord(node: NodeID($0), directoryID: 1, address: "h:\($0)")
    }
    return ClusterMap(forming: 7, members: members, replicaSets: [], defaultMode: .cp)
  }

  private func notices(of nodes: UInt32, map: ClusterMap?, clusterID: UInt64) -> [String] {
    StartNotices(
      DataDirectoryTests.configuration("./kvnode-1", nodes: nodes), map: map, clusterID: clusterID
    ).all
  }

  @Test func theCreationOfASingleNodeClusterIsLogged() {
    let formed = Self.map([1])
    let said = notices(of: 1, map: nil, clusterID: 0)
    #expect(said.count == 1 && said[0].hasPrefix("creating a single-node cluster"))
    #expect(said[0].contains("in ./kvnode-1") && said[0].contains("--peers 1=127.0.0.1:7401,"))
    // There is no notice at a later start, or for a cluster of several nodes.
    #expect(notices(of: 1, map: formed, clusterID: 7).isEmpty)
    #expect(notices(of: 3, map: nil, clusterID: 0).isEmpty)
  }

  @Test func aModeThatDiffersFromTheClustersCausesAWarning() {
    var configuration = DataDirectoryTests.configuration("./kvnode-1", nodes: 3)
    let map = Self.map([1, 2, 3])
    for (given, isSaid) in [(KeyspaceMode.ap, true), (.cp, false), (nil, false)] {
      configuration.givenMode = given
      let said = StartNotices(configuration, map: map, clusterID: 7).all
      #expect(said.count == (isSaid ? 1 : 0), "\(said)")
      #expect(
        said.allSatisfy {
          $0.hasSuffix("--mode ap (keyspace 'default' has mode cp); remove these flags")
        }, "\(said)")
    }
  }

  /// A node started without --peers listens on the default address, which its peers may not know.
  @Test func aListenAddressThatDiffersFromTheMapIsReported() {
    let map = Self.map([1, 2, 3])
    var configuration = DataDirectoryTests.configuration("./kvnode-1", nodes: 1)
    configuration.node.address = ""
    configuration.listen = "127.0.0.1:9"
    let said = StartNotices(configuration, map: map, clusterID: 7).all
    #expect(said.count == 1 && said[0].contains("it listens on 127.0.0.1:9"), "\(said)")
    configuration.listen = map.member(NodeID(1))?.address ?? ""
    #expect(StartNotices(configuration, map: map, clusterID: 7).all.isEmpty)
  }

  @Test(arguments: [
    ("db1", "db2", true), ("db1", "db1", false), ("db1", "localhost", false),
    ("127.0.1.1", "db2", false),
  ])
  func aNameThatBindsLoopbackIsReportedIfAPeerIsRemote(own: String, peer: String, warns: Bool) {
    var configuration = DataDirectoryTests.configuration("./kvnode-1", nodes: 2)
    configuration.listen = "\(own):7401"
    configuration.node.members[0].address = configuration.listen
    configuration.node.members[1].address = "\(peer):7402"
    let bound = HostPort(host: "127.0.1.1", port: 7401)
    #expect((StartNotices.loopbackWarning(configuration, bound: bound) != nil) == warns)
  }

  @Test func aServerLogsItsNotices() throws {
    let temporary = try TemporaryDirectory()
    let lines = Locked<[String]>([])
    let isStopped = DispatchSemaphore(value: 0)
    let server = try Server(
      DataDirectoryTests.configuration(temporary.path + "/n1"),
      log: { line in lines.withLock { $0.append(line) } }, onStop: { _ in isStopped.signal() })
    server.beginShutdown()
    isStopped.wait()
    #expect(lines.withLock { $0 }.contains { $0.hasPrefix("creating a single-node cluster") })
  }
}
