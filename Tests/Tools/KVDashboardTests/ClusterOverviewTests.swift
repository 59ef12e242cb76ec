import KVBase
import KVClient
import KVDashboard
import Testing

@testable import Loopback

@Suite struct ClusterOverviewTests {
  @Test func concurrentCallersShareOneCollection() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let overview = ClusterOverview(endpoint: server.endpoint)
    #expect(server.shared.withLock { $0.connections } == 0)
    let answers = await withTaskGroup(of: [UInt8].self) { group in
      for _ in 0..<20 { group.addTask { await overview.json() } }
      return await group.reduce(into: Set<[UInt8]>()) { $0.insert($1) }
    }
    #expect(answers.count == 1)
    #expect(try JSON(parsing: answers.first ?? [])["verdict"] != nil)
    await overview.close()
  }

  @Test func aSilentNodeIsReported() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    server.set(.silent)
    let overview = ClusterOverview(endpoint: server.endpoint)
    let json = try JSON(parsing: await overview.json())
    #expect(json["cluster"] == .null)
    #expect(json["verdict"]?["state"] == .text("unavailable"))
    await overview.close()
  }

  @Test func aClosedOverviewOpensNoConnection() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let overview = ClusterOverview(endpoint: server.endpoint)
    await overview.close()
    #expect(
      try JSON(parsing: await overview.json())["problem"] == .text("the node is shutting down"))
    #expect(server.shared.withLock { $0.connections } == 0)
  }
}

extension ClusterOverview {
  fileprivate func json() async -> [UInt8] {
    await json(security: Client.Security(), for: Viewer(isAdmin: true) { _ in [] })
  }
}
