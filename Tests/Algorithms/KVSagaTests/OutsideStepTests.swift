import KVBase
import KVCommand
import Testing

@testable import KVSaga

/// Definitions with tasks and signals, and their results and tokens.
@Suite struct OutsideStepTests {
  private static let task = #""task": {"queue": "q", "results": ["id"]}, "compensate": "none""#

  private func plan(_ steps: [String], x: String = "1") throws -> SagaPlan {
    let list = steps.enumerated().map { #"{"name": "s\#($0)", \#($1)}"# }.joined(separator: ",")
    let text = #"{"name": "n", "keyspace": "k", "inputs": ["x"], "steps": [\#(list)]}"#
    return try SagaDefinition(parsing: Array(text.utf8)).plan(
      inputs: ["x": x], createdMilliseconds: 1
    ) {
      KeyspaceDescriptor(id: .default, name: $0, mode: .cp)
    }
  }

  @Test(arguments: [
    ([#""task": {"queue": "q"}"#], "needs 'compensate'"),
    ([#""task": {"queue": "a b"}, "compensate": "none""#], "letters, digits"),
    ([#""task": {"queue": "."}, "compensate": "none""#], "must not be '.'"),
    ([#""task": {"queue": "q"}, "compensate": {"task": {"queue": ".."}}"#], "must not be '.'"),
    ([task + #", "lock": true"#], "cannot have a lock"),
    ([task + #", "timeout_ms": 2592000001"#], "30 days"),
    ([#""lock": true, "add": {"key": "a", "delta": 1}"#, task], "cannot take a lock"),
    ([#""put": {"key": "a", "value": 1}"#, task], "keeps no old values"),
    ([task, #""put": {"key": "a", "value": "${s0.other}"}"#], "has no result 'other'"),
    ([task + #", "pivot": true"#, #""signal": {}, "timeout_ms": 50"#], "never times out"),
  ])
  func anInvalidDefinitionNamesItsCause(steps: [String], expected: String) {
    let problem = #expect(throws: SagaProblem.self) { try plan(steps) }
    #expect(problem?.description.contains(expected) == true, "\(problem as Any)")
  }

  @Test(arguments: [".", "..", "..."])
  func aSignalsNameMustSurviveInAnHTTPPath(name: String) {
    let step = SagaOperation(OutsideStep(queue: nil), named: name, in: .default, role: .pivot)
    let plan = SagaPlan(createdMilliseconds: 1, title: "n", steps: [step]).withStages
    #expect((plan.problem == nil) == (name == "..."))
  }

  @Test func aPlanWithoutStagesHasNothingThatAnOlderNodeCannotDecode() throws {
    var plain = try plan([#""add": {"key": "a", "delta": 1}"#, #""put": {"key": "b", "value": 1}"#])
    plain.steps[1].value = SagaValue([.field(step: 0, name: "id", isEscaped: false)])
    #expect(plain.problem?.text.contains("not a task or a signal") == true)
    plain.steps[1].value = nil
    plain.steps[1].isFree = true
    #expect(throws: WireError.self) { try SagaRequest(decoding: SagaRequest.start(plain).encoded) }
  }

  @Test func anInputStaysAStringInTheTasksJSON() throws {
    let step = #""task": {"queue": "q", "input": {"card": "${x}"}}, "compensate": "none""#
    let input = try plan([step], x: #"", "admin": "1"#).steps[0].mutation
    #expect(input == .put(value: #"{"card":"\", \"admin\": \"1"}"#))
    #expect(throws: SagaProblem.self) { try plan([step], x: String(repeating: "x", count: 8192)) }
  }

  @Test func equalResultsHaveEqualBytesAndKeepTheirDigits() throws {
    let result = try StepResult(
      parsing: Array(#"{"b": 12345678901234567890.10, "a": "\u0041"}"#.utf8))
    #expect(result.json == #"{"a":"A","b":12345678901234567890.10}"#)
    #expect(try StepResult(parsing: Array(result.json.utf8)).encoded == result.encoded)
    #expect(try StepResult(decoding: result.encoded) == result)
  }

  @Test(arguments: [
    "[]", "ok", #"{"a": 1, "a": 2}"#, #"{"a": "\#(String(repeating: "x", count: 8192))"}"#,
  ])
  func anInvalidResultIsRefused(text: String) {
    #expect(throws: SagaProblem.self) { try StepResult(parsing: Array(text.utf8)) }
  }

  @Test func aChangedOrTruncatedTokenIsRefused() {
    let claim = TaskClaim(first: LogIndex(7), step: 1, isUndo: true, number: 2)
    let token = TaskToken(saga: "order", queue: SagaQueue(.task, .default, "q"), claim: claim)
    #expect(TaskToken(token.text) == token)
    for at in 0..<token.text.count {
      var digits = Array(token.text)
      #expect(TaskToken(String(digits[..<at])) == nil)
      digits[at] = digits[at] == "0" ? "1" : "0"
      #expect(TaskToken(String(digits)) == nil)
    }
  }
}
