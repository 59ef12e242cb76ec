internal import KVBase
internal import KVClient
internal import KVFrontEnd
internal import KVHTTP
internal import KVJSONForms
internal import KVSaga

/// Lets workers claim the tasks of sagas and report on them, and delivers signals.
enum TaskRoutes {
  private typealias Report = OutsideRequest.Report

  static let all: [Route] = [
    claim, report("renew", "Extend a claim by its time to live", body: nil) { _ in .renew },
    report("complete", "Report that a task took effect", body: body("TaskResult")) {
      try .complete(json: $0.body)
    },
    report("fail", "Report that a task had no effect", body: body("TaskReason")) {
      .fail(try reason($0))
    },
    report("retry", "Report that a task's effect is unknown", body: body("TaskReason")) {
      .retry(try reason($0))
    }, signal,
  ]

  private static let queue = Parameter("queue", in: .path, .keyspaceName, "The queue's name.")
  private static let token = Parameter(
    "token", in: .path, .key,
    "The token of a claim. After status 409, drop the task unless the error is retryable.")
  private static let step = Parameter("step", in: .path, .key, "The name of the signal's step.")
  private static let fails = Parameter(
    "fail", .boolean, "Fails the step. The body can then only have a reason.")
  private static let claimTime = Parameter(
    "ttl", .duration, "How long the claim and each renewal last: 30s by default, 100ms to 1h.")
  private static let accepted = Route.Reply(
    summary: "The saga has accepted the request, now or earlier.", schema: .object([:]))

  private static func body(_ schema: String) -> Route.Body {
    .json(.named(schema), limit: StepResult.textBytes, isOptional: true)
  }

  private static let claim = Route(
    "POST", "/v1/queues/{keyspace}/{queue}/claim", name: "claimTask", "Claim a task of a saga",
    [.keyspace, queue, .wait, claimTime],
    replies: [
      .init(summary: "The claimed task.", schema: .named("Task")),
      .init(status: 204, summary: "No task was available.", type: nil),
    ]
  ) { call in
    let name: String = try call.arguments.text(queue) ?? ""
    let time: Duration =
      try call.arguments.duration(claimTime, atMost: .seconds(3600)) ?? .seconds(30)
    let wait: Duration = try call.wait()
    let options: Options = try call.options()
    return try await call.frontEnd.untilStop {
      let task: SagaTask? = try await call.client.claimTask(
        on: name, wait: wait, timeToLive: time, options: options)
      return task.map { HTTPResponse(json: $0.json) }
        ?? HTTPResponse(status: 204, type: nil, body: [])
    }
  }

  private static func report(
    _ name: String, _ summary: String, body: Route.Body?,
    _ make: @escaping @Sendable (Call) throws -> Report
  ) -> Route {
    Route(
      "POST", "/v1/tasks/{token}/\(name)", name: "\(name)Task", summary, [token], body: body,
      replies: [accepted], isEssential: true
    ) { call in
      let text: String = try call.arguments.text(token) ?? ""
      try await call.client.report(try make(call), on: text, try call.options())
      return HTTPResponse(json: .object([JSON.Member]()))
    }
  }

  private static let signal = Route(
    "POST", "/v1/sagas/{id}/signals/{keyspace}/{step}", name: "signalSaga",
    "Complete or fail the signal step of a saga", [SagaRoutes.id, .keyspace, step, fails],
    body: body("TaskResult"), replies: [accepted]
  ) { call in
    let report: Report =
      try call.arguments.flag(fails) ? .fail(reason(call)) : .complete(json: call.body)
    try await call.client.signal(
      report, to: try SagaRoutes.sagaID(SagaRoutes.id, call) ?? "",
      step: try call.arguments.text(step) ?? "", try call.options())
    return HTTPResponse(json: .object([JSON.Member]()))
  }

  private static func reason(_ call: Call) throws -> String {
    guard !call.body.isEmpty else { return "" }
    let fields = try JSONBody.fields(JSONBody.tree(call.body), ["reason"])
    guard case .text(let text) = fields["reason"] ?? .text("") else {
      throw Problem.invalid("reason: expected a string")
    }
    return text
  }
}
