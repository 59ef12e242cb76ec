import KVBase
import KVCommandLine
import Testing

@testable import kvnode

@Suite struct NodePlantTests {
  @Test func aFaultIsFoundInAnyLetterCase() throws {
    #expect(try NodePlant.fault(named: "VOTESTWICE").name == "votesTwice")
    #expect(throws: UsageError.self) { try NodePlant.fault(named: "votesThrice") }
  }
}
