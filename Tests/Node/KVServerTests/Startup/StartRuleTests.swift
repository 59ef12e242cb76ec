import KVBase
import KVCommand
import KVFiles
import KVLoop
import KVNodeContract
import KVWire
import TestSupport
import Testing

@testable import KVServer

/// The settings with which a node refuses to start. `test_start.py` checks them on real nodes.
@Suite(.ownProcess) struct StartRuleTests {
  private func configuration(nodes: UInt32 = 3, _ mode: TLSMode = .off) -> ServerConfiguration {
    var configuration = DataDirectoryTests.configuration("n1", nodes: nodes)
    configuration.node.security.mode = mode
    return configuration
  }

  @Test(arguments: TLSMode.allCases, [false, true])
  func plaintextStaysOnLoopback(mode: TLSMode, isInsecure: Bool) {
    var configuration = configuration(mode)
    configuration.node.security.isInsecure = isInsecure
    func accepts(_ host: String) -> Bool {
      (try? PlaintextRule(configuration).check("p", on: HostPort(host: host, port: 1))) != nil
    }
    for host in ["127.0.0.1", "127.0.1.1", "::1"] { #expect(accepts(host)) }
    for host in ["0.0.0.0", "::", "192.0.2.1"] {
      #expect(accepts(host) == (isInsecure || mode == .require))
    }
    func dials() -> Bool { (try? PlaintextRule(configuration).checkPeers()) != nil }
    let dialsElsewhere = isInsecure || mode == .prefer || mode == .require
    #expect(dials())
    configuration.node.members[1].address = "192.0.2.2:7401"
    #expect(dials() == dialsElsewhere)
    configuration.node.peerAddresses = [(NodeID(2), "localhost:9402")]
    #expect(dials())
    configuration.contacts = ["192.0.2.2:7401"]
    #expect(dials() == dialsElsewhere)
  }

  /// The cluster that `founding` has created, as node 1 stores it.
  private func refusal(
    of configuration: ServerConfiguration, founding: ServerConfiguration,
    change: (inout ClusterMap) -> Void = { _ in }
  ) -> String {
    let node = founding.node
    var map = ClusterMap(
      forming: 7,
      members: node.members.map { .init(node: $0.node, directoryID: 1, address: "h:1") },
      replicaSets: Array(repeating: ReplicaSet(epoch: Epoch(1), voters: []), count: 5),
      defaultMode: node.defaultMode)
    map.replication = .init(node.replication)
    change(&map)
    let identity = Identity(
      node: node.node, clusterID: 7, creationDigest: node.creationDigest, directoryID: 1)
    do { try StoredCluster(identity: identity, map: map).check(configuration) } catch {
      return error.description
    }
    return ""
  }

  @Test func requiringTLSNeedsAuthentication() {
    var secure = configuration(.require)
    #expect(refusal(of: secure, founding: configuration()).contains("locked out"))
    #expect(refusal(of: secure, founding: configuration()) { $0.access = .secure } == "")
    // The map is from before this directory joined.
    #expect(refusal(of: secure, founding: configuration()) { $0.members[0].directoryID = 2 } == "")
    secure.node.security.isInsecure = true
    #expect(refusal(of: secure, founding: configuration()) == "")
  }

  @Test func peersThatCannotHaveJoinedAreRefused() {
    let one = configuration(nodes: 1)
    let two = configuration(nodes: 2)
    let three = configuration()
    #expect(refusal(of: three, founding: one).contains("its data: n2, n3."))
    #expect(refusal(of: three, founding: two).contains("its data: n3."))
    #expect(refusal(of: three, founding: one) { $0.lastMove = 1 } == "")
    #expect(refusal(of: configuration(nodes: 4), founding: three) == "")
    #expect(refusal(of: one, founding: three) == "")
  }

  @Test func anEditedFlagMustNotPromiseMoreThanTheClusterHas() {
    var weak = configuration()
    weak.node.replication = 1
    weak.node.defaultMode = .ap
    var edited = configuration()
    edited.givenReplication = 3
    #expect(refusal(of: edited, founding: weak).contains("'kvctl replication set 3'"))
    #expect(refusal(of: edited, founding: weak) { $0.replication = 3 } == "")
    // The operator has lowered the factor with a command, and left the flag alone.
    #expect(refusal(of: edited, founding: configuration()) { $0.replication = 1 } == "")
    edited.givenReplication = nil
    edited.givenMode = .cp
    #expect(refusal(of: edited, founding: weak).hasPrefix("--mode cp does not change"))
    #expect(refusal(of: edited, founding: configuration()) == "")
  }
}
