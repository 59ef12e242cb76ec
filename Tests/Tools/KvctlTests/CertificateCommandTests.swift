import Foundation
import TestSupport
import Testing

/// Runs `kvctl certs` with settings that name a certificate directory before it exists.
@Suite(.ownProcess) final class CertificateCommandTests {
  private let temporary: TemporaryDirectory

  init() throws { temporary = try TemporaryDirectory() }

  /// Runs a shell script, expects its exit code, and returns its output.
  @discardableResult private func run(_ script: String, exits code: Int32 = 0) throws -> String {
    let result = try TestProgram.bash(
      ["-ec", script], environment: ["KVCTL_CERTS_DIR": "d"], in: temporary.path
    ).run()
    #expect(result.code == code, "\(script): \(result.text)")
    return result.text
  }

  @Test func eachCommandNamesTheFilesToCopyAndTheNextStep() throws {
    let created = try run("kvctl certs init d --nodes '1=a:7401,2=[fd00::2]:7401,1=10.0.0.1'")
    #expect(created.contains("ca.crt, node-2.crt and node-2.key to node 2"))
    #expect(try run("kvctl certs list d -o json").contains(#""hosts":["a","10.0.0.1","localhost""#))
    #expect(try run("kvctl certs add-node d --nodes 3=c").contains("--join"))
    #expect(try run("kvctl certs add-user d alice").contains("kvctl user add alice"))
    #expect(try !run("kvctl certs renew d node-1").contains("drop-old-ca"))
    #expect(try run("kvctl certs rotate-ca d").contains("kvctl certs renew d"))
    try run("kvctl certs drop-old-ca d", exits: 4)
    #expect(try run("kvctl certs renew d").contains("kvctl certs drop-old-ca d"))
    #expect(try run("kvctl certs drop-old-ca d").contains("Dropped the CA"))
  }

  @Test func onlyANewDirectoryTakesNodesWithoutIDs() throws {
    let created = try run("kvctl certs init d --nodes a:7401, b:7401")
    #expect(created.contains("node-2.key to node 2"))
    #expect(try run("kvctl certs add-node d --nodes c --replace", exits: 2).contains("has no IDs"))
  }

  @Test func invalidArgumentsCreateNothing() throws {
    for flags in [
      "", "--nodes 1=a,b", "--nodes 0=a", "--nodes 1=0.0.0.0", "--nodes 1=a --valid-for 0",
    ] {
      try run("kvctl certs init d \(flags)", exits: 2)
    }
    try run("kvctl certs add-user d alice", exits: 3)
    #expect(try run("ls -A") == "")
  }

  @Test func aFailedWriteChangesNothing() throws {
    try run("kvctl certs init d --nodes 1=a; cp -a d before")
    let output = try run("trap '' XFSZ; ulimit -f 0; kvctl certs renew d", exits: 1)
    #expect(output.contains("no file was changed"))
    try run("diff -r before d")
  }
}
