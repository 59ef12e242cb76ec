import KVBase
import KVClient
import Testing

@testable import KVDashboard

@Suite struct SagaSurveyTests {
  private let now = ContinuousClock.now

  private func saga(_ number: UInt64, _ state: Saga.State) -> Saga {
    Saga(
      id: "s\(number)", name: "transfer", state: state,
      steps: [Saga.Step(name: "debit", key: Array("secret".utf8), state: .done)],
      reason: "the current value is secret", startedMilliseconds: number)
  }

  @Test func stuckSagasComeFirstAndTheListIsBounded() {
    var survey = SagaSurvey()
    survey.add([saga(1, .stuck), saga(2, .running)], isLastPage: false, now: now)
    #expect(survey.json(now: now)["complete"] == .bool(false))
    survey.add((3...1000).map { saga($0, .completed) }, isLastPage: true, now: now)
    let json = survey.json(now: now)
    #expect(json["complete"] == .bool(true))
    #expect(json["counts"]?["completed"] == .integer(998))
    var ids: [JSON?] = []
    if case .array(let listed)? = json["listed"] { ids = listed.map { $0["id"] } }
    #expect(ids.count == SagaSurvey.maximumListed)
    #expect(Array(ids.prefix(3)) == [.text("s1"), .text("s2"), .text("s1000")])
    #expect(!json.line.contains("secret"))
  }

  @Test(arguments: [false, true]) func aMonitorSeesOnlyTheCounts(isLastPage: Bool) {
    var survey = SagaSurvey()
    survey.add([saga(1, .stuck)], isLastPage: isLastPage, now: now)
    let json = survey.withoutList.json(now: now)
    #expect(json["listed"] == .array([]) && json["counts"]?["stuck"] == .integer(1))
  }

  @Test func aFinishedScanIsShownUntilTheNextOneFinishes() {
    var survey = SagaSurvey()
    survey.add([saga(1, .stuck)], isLastPage: true, now: now)
    survey.add([saga(1, .resolved)], isLastPage: false, now: now)
    #expect(survey.stuck == 1)
    survey.add([], isLastPage: true, now: now)
    #expect(survey.stuck == 0)
  }
}
