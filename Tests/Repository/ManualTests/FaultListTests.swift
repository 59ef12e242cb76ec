import Testing

@testable import JepsenSimulation

@Suite struct FaultListTests {
  @Test func thePageHasARowForEachFault() throws {
    let rows = SelfTestCatalogue.all.map { "| `\($0.name)` | \($0.text) |" }
    try GeneratedPage.check(
      "testing/planted-fault-list.md",
      [
        "# List of planted faults", "The [self-test](planted-faults.md) must catch each of these.",
        (["| Planted fault | Description |", "| --- | --- |"] + rows).joined(separator: "\n"),
      ])
  }
}
