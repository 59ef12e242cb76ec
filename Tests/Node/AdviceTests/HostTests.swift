import Foundation
import KVBase
import Testing

/// Real nodes on a host that is badly prepared, or that changes while they run.
@Suite(.serialized) struct HostTests {
  private let files = FileManager.default

  @Test func messagesOfANodeWithClosedStreamsReachNoFile() throws {
    let nodes = try RealNodes(1...1)
    nodes.prelude = "exec <&- >&- 2>&-"
    let process = try nodes.run(1).processIdentifier
    try nodes.awaitReady()
    try nodes.put("a")
    for descriptor in 0...2 {
      let link = "/proc/\(process)/fd/\(descriptor)"
      #expect(try files.destinationOfSymbolicLink(atPath: link) == "/dev/null")
    }
    try nodes.stop(1)
    nodes.prelude = ":"
    try nodes.startAll()
    try nodes.expect(["a"])

    // A client that cannot print its result must fail, and must not write it to a socket.
    for (arguments, code) in [("put b v-b <&- 2>&-", 0), ("get a <&- >&- 2>&-", 1)] {
      let client = "'\(try RealNodes.tool("kvctl").path)' --endpoints \(nodes.address(1))"
      let shell = try Process.run(
        URL(filePath: "/bin/sh"), arguments: ["-c", "\(client) \(arguments)"])
      shell.waitUntilExit()
      #expect(shell.terminationReason == .exit && shell.terminationStatus == code, "\(arguments)")
    }
  }
}
