import KVNodeContract
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct DescriptorBudgetTests {
  @Test(arguments: [(370, 64, 16), (512, 111, 111), (1024, 256, 478)])
  func clientsGetOnlyTheDescriptorsLeftByStorageAndPeers(limit: Int, tables: Int, clients: Int)
    throws
  {
    let configuration = DataDirectoryTests.configuration("unused").node
    let budget = try DescriptorBudget(limit: limit, configuration)
    #expect(budget.tables == tables && budget.clients == clients)
  }

  @Test(arguments: [(4096, 400...512), (65_536, 24_000...25_000), (1 << 20, 65_536...65_536)])
  func aHigherLimitKeepsMoreFilesOpen(limit: Int, tables: ClosedRange<Int>) throws {
    let node: NodeConfiguration = DataDirectoryTests.configuration("unused").node
    #expect(tables.contains(try DescriptorBudget(limit: limit, node).tables))
    #expect(try DescriptorBudget(limit: limit, node, tables: 100).tables == 100)
    #expect(throws: Server.StartError.self) {
      try DescriptorBudget(limit: limit, node, tables: limit)
    }
  }

  @Test func reservedDescriptorsAreNotGivenToClients() throws {
    let configuration = DataDirectoryTests.configuration("unused").node
    #expect(try DescriptorBudget(limit: 1024, configuration, reserved: 208).clients == 478 - 208)
  }

  @Test func aLongerLogNeedsMoreDescriptors() throws {
    var configuration = DataDirectoryTests.configuration("unused").node
    let lengths = try [16_383, 16_384].map { try DescriptorBudget(limit: $0, configuration) }
    #expect(lengths.map(\.catchUpLogBytes) == [1 << 30, 8 << 30])
    configuration.logKeepBytes = 16 << 30
    #expect(throws: Server.StartError.self) { try DescriptorBudget(limit: 1024, configuration) }
    #expect(try DescriptorBudget(limit: 2048, configuration).clients == 542)
  }
}
