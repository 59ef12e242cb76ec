import Foundation
import KVBase
import TestSupport
import Testing

@testable import Loopback

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct MixedEndpointsTests {
  private func run(_ words: [String]) async throws -> (status: Int32, output: String) {
    let (status, output) = try await TestProgram(TestProgram.path(of: "kvctl"), words)
      .runOnOwnThread()
    return (status, output.split(whereSeparator: \.isWhitespace).joined(separator: " "))
  }

  @Test(arguments: [["put", "a", "1"], ["get", "a"], ["health"], ["status"]])
  func endpointsOfTwoClustersAreAnError(words: [String]) async throws {
    let servers = [try await LoopbackServer.start(), try await LoopbackServer.start()]
    defer { for server in servers { server.stop() } }
    servers[1].shared.withLock { $0.clusterID = 0xab }
    let first = servers[0].endpoint
    let second = servers[1].endpoint
    let (status, output) = try await run(words + ["--endpoints", "\(first),\(second)"])
    #expect(status == (words == ["health"] ? 5 : 2))
    #expect(output.contains("cluster 7 (n1 at \(first)) and cluster ab (n1 at \(second))"))
    if words == ["status"] {
      #expect(output.contains("Cluster 7, reached at \(first)"))
      #expect(output.contains("Cluster ab, reached at \(second)"))
    } else {
      #expect(servers.allSatisfy { $0.shared.withLock { $0.requests } == 0 })
    }
  }
}
