import Foundation
import KVBase
import KVCommand
import KVCommandLine
import KVFiles
import KVNodeContract
import KVNodeCore
import KVRaft
import KVRocks
import KVState
import TestSupport
import Testing

@testable import KVServer
@testable import kvnode

/// Tests how flags become a node's configuration.
@Suite struct NodeSettingsTests {
  private func parsed(_ arguments: [String]) throws -> Settings {
    try Settings(
      NodeFlags.run, try NodeFlags.run.parse(arguments),
      environmentPrefix: NodeFlags.environmentPrefix, environment: [:],
      read: { (_: String) throws(UsageError) -> String in "" })
  }

  private func server(_ arguments: [String]) throws -> ServerConfiguration {
    try NodeSettings.configuration(parsed(arguments), version: "test")
  }

  @Test func theHTTPPortIsOffUnlessItHasAnAddressOfItsOwn() throws {
    #expect(try server(["--id", "1"]).http == nil)
    #expect(try server(["--id", "1", "--http", "127.0.0.1:8401"]).reservedDescriptors >= 280)
    #expect(try refusal(["--id", "1", "--http", "8401"]).contains("--http: '8401' has no host"))
    #expect(try refusal(["--id", "1", "--http", "127.0.0.1:7401"]).contains("listen address"))
  }

  @Test func slowRequestsAreLoggedAndNothingIsTracedByDefault() throws {
    let tracing = try server(["--id", "1"]).tracing
    #expect(tracing.slowThreshold == .milliseconds(500))
    #expect(tracing.collector == nil && tracing.sampleRatio == 0)
    #expect(try server(["--id", "1", "--slow-request", "0"]).tracing.slowThreshold == nil)
    let collector = ["--otlp-endpoint", "http://127.0.0.1:4318"]
    for invalid in [
      ["--trace-sample", "0.5"], collector + ["--trace-sample", "1.5"],
      collector + ["--trace-sample", "nan"], ["--otlp-endpoint", "127.0.0.1:4318"],
    ] {
      #expect(throws: UsageError.self) { try server(["--id", "1"] + invalid) }
    }
  }

  @Test func theVerifyIntervalIsADayUnlessItIsSetOrDisabled() throws {
    #expect(try node(["--id", "1"]).verifyInterval == .seconds(86_400))
    #expect(try node(["--id", "1", "--verify-interval", "5m"]).verifyInterval == .seconds(300))
    #expect(try node(["--id", "1", "--verify-interval", "0"]).verifyInterval == nil)
    #expect(try refusal(["--id", "1", "--verify-interval", "5ms"]).contains("at least 1s"))
  }

  @Test func theElectionTimeoutFollowsTheHeartbeatsAndExceedsTheLease() throws {
    func timers(_ flags: String...) throws -> [UInt64] {
      let raft = try node(["--id", "1"] + flags).raft
      return [raft.heartbeatInterval.milliseconds, raft.electionTimeout.milliseconds]
    }
    #expect(try timers() == [30, 300])
    #expect(try timers("--heartbeat-interval", "100ms") == [100, 1000])
    #expect(try timers("--heartbeat-interval", "10ms", "--election-timeout", "111ms") == [10, 111])
    #expect(try refusal(["--id", "1", "--election-timeout", "110ms"]).contains("lease"))
    #expect(try refusal(["--id", "1", "--election-timeout", "140ms"]).contains("five heartbeat"))
    #expect(try refusal(["--id", "1", "--election-timeout", "1000"]).contains("is seconds"))
  }

  private func node(_ arguments: [String]) throws -> NodeConfiguration {
    try server(arguments).node
  }

  private func refusal(_ arguments: [String]) throws -> String {
    try #require(throws: UsageError.self) { _ = try server(arguments) }.description
  }

  /// The listen address may be a wildcard or behind a proxy, so it is not advertised.
  @Test func theAdvertisedAddressComesOnlyFromPeers() throws {
    let peers = "1=10.0.0.1:7401,2=10.0.0.2:7402"
    #expect(
      try node(["--id", "2", "--peers", peers, "--listen", "0.0.0.0:7402"]).address
        == "10.0.0.2:7402")
    #expect(try node(["--id", "2", "--listen", "0.0.0.0:7402"]).address.isEmpty)
    #expect(try node(["--id", "2"]).address.isEmpty)
    #expect(try node(["--id", "2", "--peers", "1=a:1,2=0.0.0.0:7402"]).address.isEmpty)
    // A single-node cluster is bootstrapped with its listen address.
    #expect(
      try node(["--id", "2", "--listen", "h:7402"]).members.map(\.address) == ["h:7402"])
  }

  @Test func theModeIsThatOfTheDefaultKeyspace() throws {
    #expect(try node(["--id", "1"]).defaultMode == .cp)
    #expect(try node(["--id", "1", "--mode", "ap"]).defaultMode == .ap)
    #expect(try refusal(["--id", "1", "--mode", "both"]).contains("cp, ap"))
  }

  /// A default value must not cause a warning about an ignored flag.
  @Test func onlyExplicitSettingsCountAsGiven() throws {
    let silent = try server(["--id", "1"])
    #expect(silent.givenPartitions == nil && silent.givenReplication == nil)
    #expect(silent.givenMode == nil)
    let server = try server(
      ["--id", "1", "--partitions", "32", "--replication", "3", "--mode", "cp"])
    #expect(server.givenPartitions == 32 && server.givenReplication == 3)
    #expect(server.givenMode == .cp)
  }

  @Test func theStoreHasTheConfiguredCacheSize() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/data"
    var configuration = try server(["--id", "1", "--data-dir", path, "--cache", "5MiB"])
    let stores = try OpenedStores(&configuration, log: { _ in })
    defer { stores.directory.release() }
    #expect(stores.machines.value.store.property("rocksdb.block-cache-capacity") == 5 << 20)
  }

  @Test(arguments: [(2, 1, 0), (2048, 256, 256), (65_536, 15_360, 1024)])
  func theCachesShareAPercentageOfTheMemory(mebibytes: Int, blocks: Int, records: Int) throws {
    let settings = try parsed(["--cache-percent", "25"])
    let sizes = try NodeSettings.derivedCaches(settings, memoryBytes: mebibytes << 20)
    #expect(sizes == ["cache": blocks << 20, "record-cache": records << 20])
  }

  @Test func onlySafeRocksDBOptionsCanBeSet() throws {
    let flags: [String] = ["--id", "1", "--rocksdb-options"]
    let given: RocksOverrides =
      try server(flags + ["block_size=16KiB,info_log_level=info"]).rocksOverrides
    #expect(given[.block] == 16 << 10 && given[.logLevel] == 1)
    #expect(try refusal(flags + ["paranoid_checks=false"]).contains("cannot set"))
    #expect(try refusal(flags + ["block_size=4k,block_size=8k"]).contains("twice"))
    for item in ["max_open_files=-1", "block_size", "block_size=4k;checksum=0", "info_log_level=1"]
    {
      #expect(try refusal(flags + [item]).contains("invalid value"))
    }
  }

  @Test(arguments: [(512, 32), (20_480, 512)])
  func theCachesGrowWithTheMemoryByDefault(mebibytes: Int, each: Int) throws {
    let sizes = try NodeSettings.derivedCaches(parsed([]), memoryBytes: mebibytes << 20)
    #expect(sizes == ["cache": each << 20, "record-cache": each << 20])
  }

  @Test func aCacheIsDerivedOnlyWithAPercentageAndWithoutAnExplicitSize() throws {
    let plain = try server(["--id", "1", "--cache-percent", "0"])
    #expect(plain.cacheBytes == 32 << 20 && plain.recordCacheBytes == 32 << 20)
    let flags = ["--id", "1", "--cache-percent", "75", "--record-cache", "0"]
    let blocks = try #require(try server(flags).cacheBytes)
    #expect(try blocks > MemoryLimit.currentBytes / 3 && server(flags).recordCacheBytes == 0)
    #expect(try NodeSettings.derived("cache", parsed(flags))?.value == "\(blocks >> 20)MiB")
    #expect(try refusal(["--id", "1", "--cache-percent", "76"]).contains("from 0 to 75"))
  }

  @Test func theZoneIsKeptIfPeersListsOnlyThisNode() throws {
    let flags = ["--id", "4", "--join", "a:1", "--peers", "4=d:1", "--zone", "east"]
    #expect(try node(flags).members.map(\.zone) == ["east"])
  }

  /// Otherwise the cluster would commit a map that no node can decode.
  @Test func aZoneThatTheMapCannotHoldIsRefused() throws {
    let long = String(repeating: "z", count: 257)
    #expect(try refusal(["--id", "1", "--zone", long]).contains("257 bytes"))
    let peers = ["--id", "1", "--peers", "1=10.0.0.1:8401,2=10.0.0.2:8402"]
    #expect(
      try refusal(peers + ["--zones", "1=a,2=\(long)"]).contains("the zone of node 2 is 257"))
    #expect(
      try node(["--id", "1", "--zone", String(long.dropLast())]).members[0].zone.count == 256)
  }

  /// `--listen` overrides this default.
  @Test func aNodeListensOnItsOwnAddressInPeers() throws {
    let peers = "1=10.0.0.1:8401,2=10.0.0.2:8402"
    #expect(try server(["--id", "2", "--peers", peers]).listen == "10.0.0.2:8402")
    #expect(
      try server(["--id", "2", "--peers", peers, "--listen", "0.0.0.0:9"]).listen == "0.0.0.0:9")
    #expect(try server(["--id", "2"]).listen == "127.0.0.1:7402")
    // A proxy in front of the other nodes does not affect the node's own address.
    let proxied = ["--id", "2", "--peers", peers, "--peer-address", "1=127.0.0.1:9"]
    #expect(try server(proxied).listen == "10.0.0.2:8402")
    #expect(try node(proxied).address == "10.0.0.2:8402")
    #expect(try node(proxied).peerAddresses.map(\.address) == ["127.0.0.1:9"])
    #expect(
      try refusal(["--id", "2", "--peers", peers, "--peer-address", "2=127.0.0.1:9"])
        .contains("lists this node (2)"))
  }

  @Test(arguments: [
    ("127.0.0.1", "has no port"), ("7401", "such as 127.0.0.1:7401"), ("h:", "has no port"),
    (":7401", "0.0.0.0:7401"), ("::1:7401", "in brackets"), ("h:0", "has port 0"),
    ("h:70000", "1 to 65535"), ("h:+7", "1 to 65535"), ("h:x", "1 to 65535"), ("", "has no port"),
  ])
  func aMalformedAddressIsRefusedWithTheCorrectForm(_ address: String, _ said: String) throws {
    let listen = try refusal(["--id", "1", "--listen=\(address)"])
    #expect(listen.hasPrefix("--listen: '\(address)' ") && listen.contains(said), "\(listen)")
    if address.isEmpty { return }
    let peers = try refusal(["--id", "1", "--peers", "1=\(address)"])
    #expect(peers.hasPrefix("--peers: the address '\(address)' of node 1 "), "\(peers)")
  }

  @Test func settingsThatContradictPeersAreRefused() throws {
    let three = ["--id", "1", "--peers", "1=h:1,2=h:2,3=h:3"]
    for (arguments, said) in [
      (three + ["--replication", "5"], "--replication 5 needs at least 5 nodes"),
      (three + ["--zones", "1=a"], "--zones omits node 2"),
      (three + ["--zones", "1=a,2=a,3=b,9=d"], "--zones lists node 9"),
      (["--id", "1", "--peers", ""], "--peers is empty"),
      (["--id", "1", "--peers", "1=h:1,2=h:1"], "gives nodes 1 and 2 the same address, h:1"),
      (["--id", "1", "--mode", "foo"], "expected one of cp, ap"),
    ] {
      let text = try refusal(arguments)
      #expect(text.contains(said), "\(text)")
    }
    // A node that joins later may be behind a proxy, too.
    #expect(try node(three + ["--peer-address", "9=h:9"]).peerAddresses.count == 1)
    // Later starts need not name the others.
    let later = ["--id", "1", "--replication", "3", "--peer-address", "2=h:9"]
    #expect(try node(later).replication == 3)
    #expect(
      try node(["--id", "1", "--peers", "1=h:1", "--peer-address", "2=h:9"]).node.rawValue == 1)
    #expect(try node(["--id", "1", "--peers", "1=h:1,2=h:2"]).replication == 3)
    #expect(try node(three + ["--zones", "1=a,2=b,3=b"]).members.map(\.zone) == ["a", "b", "b"])
  }

  @Test(arguments: [
    "a:1,[::1]:2,c:3", "a:1, [::1]:2, c:3, ", "n1=a:1, n2=[::1]:2, n3=c:3",
    "3=c:3,n2=[::1]:2,1=a:1",
  ])
  func addressListsMayOmitOrPrefixTheirIDs(_ list: String) throws {
    let found = try server(["--id", "2", "--peers", list, "--zones", "x, y, z", "--join", list])
    #expect(found.listen == "[::1]:2" && !found.contacts.isEmpty)
    let members = found.node.members.map { "\($0.node) \($0.address) \($0.zone)" }
    #expect(members == ["n1 a:1 x", "n2 [::1]:2 y", "n3 c:3 z"])
  }

  @Test func aPeerListMaySpellTheListenAddressDifferently() throws {
    let arguments = ["--id", "1", "--peers", "[0:0::1]:1,[::1]:2", "--listen", "[::1]:1"]
    #expect(try node(arguments).members.count == 2)
  }

  @Test func aPeerAddressListWithoutIDsSkipsThisNode() throws {
    let overrides = try node(["--id", "2", "--peer-address", "p:1,p:2,p:3"]).peerAddresses
    #expect(overrides.map { "\($0.node) \($0.address)" } == ["n1 p:1", "n3 p:3"])
  }

  @Test(arguments: [
    ("--id 1 --peers 1=a:1,b:2", "Give an ID to every entry or to none"),
    ("--id 4 --peers a:1,b:2", "--peers ends at node 2, but this is node 4"),
    ("--id 2 --peers a:1,b:2 --listen a:1", "--peers gives a:1 to node 1, but this is node 2"),
    ("--id 1 --peers a:2,a:3 --listen a:1", "the address a:2, but it listens on a:1"),
    ("--id 1 --peers 127.0.0.2:1,127.0.0.3:1 --listen 127.0.0.1:1", "list this node too"),
    ("--id 1 --peers a:1,b:2,c:3 --peer-address p:2,p:3", "too few entries"),
    ("--id 1 --peers n0=a:1", "an ID from 1 to 65535"),
    ("--id 1 --peers a:1,b", "the address 'b' of node 2 has no port"),
    ("--id 1 --join a:1,b", "--join: 'b' has no port"), ("--id 1 --join ,", "has no port"),
    ("--id 1 --listen a:1,b:2", "is a list"),
    ("--id 1 --zones east, west", "write the list of --zones without spaces, or quote it"),
  ])
  func anAmbiguousListIsRefused(_ line: String, _ expected: String) throws {
    let text = try refusal(line.split(separator: " ").map(String.init))
    #expect(text.contains(expected), "\(text)")
  }

  /// timeout(1) signals its child and then the child's process group, so the signal arrives twice.
  @Test func aSignalThatIsRepeatedImmediatelyCountsOnce() {
    var requests = StopRequests()
    let begin = ContinuousClock().now
    #expect(requests.add(at: begin) == .shutDown)
    #expect(requests.add(at: begin + .milliseconds(2)) == .ignore)
    #expect(requests.add(at: begin + .milliseconds(999)) == .ignore)
    #expect(requests.add(at: begin + .seconds(1)) == .stopAtOnce)
  }

  @Test func anIdWhosePortWouldBeOutOfRangeNeedsListen() throws {
    #expect(try refusal(["--id", "60000"]).contains("--listen"))
    #expect(try server(["--id", "60000", "--listen", "[::1]:7401"]).listen == "[::1]:7401")
  }
}
