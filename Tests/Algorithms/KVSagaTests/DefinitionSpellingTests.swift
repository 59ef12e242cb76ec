import KVBase
import KVCommand
import Testing

@testable import KVSaga

@Suite struct DefinitionSpellingTests {
  private func saga(_ steps: String...) throws -> SagaDefinition {
    let named = steps.enumerated().map { #"{"name": "s\#($0)", \#($1)}"# }.joined(separator: ",")
    let text = #"{"name": "n", "keyspace": "main", "inputs": ["x"], "steps": [\#(named)]}"#
    return try SagaDefinition(parsing: Array(text.utf8))
  }

  @Test func aStepUsesTheKeyspaceOfItsSagaUnlessItNamesOne() throws {
    let found = try saga(
      #""put": {"key": "a", "value": 1, "ttl": "1m"}"#,
      #""put": {"keyspace": "other", "key": "a", "value": 1}"#)
    #expect(found.steps.map(\.mutation.keyspace) == ["main", "other"])
    #expect(found.steps.map(\.timeToLiveMilliseconds) == [60_000, nil])
  }

  @Test(arguments: ["plain", #"", "admin": "yes"#, "a\\\n\u{0}", "\u{301}accent", "${x}"])
  func anInputInAJSONValueStaysOneString(input: String) throws {
    let definition = try saga(#""put": {"key": "a", "value": {"user": "${x}", "n": [1]}}"#)
    let plan = try definition.plan(inputs: ["x": input], createdMilliseconds: 1) {
      KeyspaceDescriptor(id: .default, name: $0, mode: .cp)
    }
    let expected = JSON.object(["user": .text(input), "n": .array([.integer(1)])])
    #expect(plan.steps[0].mutation == .put(value: Bytes(expected.line)))
  }

  @Test(arguments: [
    #""add": {"key": "${x}", "delta": "${x}"}"#, #""put": {"key": "ticket", "value": 1}"#,
  ])
  func anyKeyCanBeWrittenAfterThePivot(last: String) throws {
    #expect(try saga(endingWith: last).validate() == nil)
  }

  @Test(arguments: [
    (#""add": {"key": "${x}", "delta": "one ${x}"}"#, "is not an integer"),
    (#""put": {"keyspace": "${x}", "key": "t", "value": 1}"#, "a keyspace name must"),
    (#""add": {"key": "", "delta": 1}"#, "invalid key length"),
  ])
  func aSagaThatCannotRunIsInvalid(last: String, expected: String) throws {
    let definition = try saga(endingWith: last)
    let problem = #expect(throws: SagaProblem.self) { try definition.validate() }
    #expect(problem?.description.contains(expected) == true, "\(problem as Any)")
  }

  private func saga(endingWith last: String) throws -> SagaDefinition {
    try saga(
      #""add": {"key": "${x}", "delta": 1}"#, #""pivot": true, "add": {"key": "p", "delta": 1}"#,
      last)
  }

  @Test func onlyAValueMayHaveAnEmptyInput() throws {
    func plan(_ step: String) throws -> SagaPlan {
      try saga(step).plan(inputs: ["x": ""], createdMilliseconds: 1) {
        KeyspaceDescriptor(id: .default, name: $0, mode: .cp)
      }
    }
    #expect(try plan(#""put": {"key": "a", "value": "${x}"}"#).steps.count == 1)
    #expect(throws: SagaProblem.self) { try plan(#""put": {"key": "a/${x}", "value": 1}"#) }
  }
}
