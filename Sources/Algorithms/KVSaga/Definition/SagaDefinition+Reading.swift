internal import KVBase
internal import KVCommand

extension SagaDefinition {
  /// Parses and validates a JSON definition. Throws the first problem found.
  package init(parsing bytes: [UInt8]) throws(SagaProblem) {
    guard bytes.count <= SagaLimits.definitionBytes else {
      throw SagaProblem(
        line: 1, path: "",
        text: "definition is too large: \(bytes.count) bytes, and the limit is "
          + "\(SagaLimits.definitionBytes)")
    }
    var fields = try SagaFields(LocatedJSON(parsing: bytes), "", "a saga")
    name = try fields.text("name")
    (inputs, inputBounds) = try Self.inputs(&fields)
    let keyspace: String? = fields.offers("keyspace") ? try fields.text("keyspace") : nil
    let list = try fields.list("steps")
    try fields.finish()
    steps = []
    guard (1...SagaLimits.steps).contains(list.count) else {
      throw fields.problem(
        "steps", "a saga must have 1 to \(SagaLimits.steps) steps, found \(list.count)")
    }
    for (at, json) in list.enumerated() {
      steps.append(try Self.step(json, "steps[\(at)]", steps, inputs, in: keyspace))
    }
  }

  /// Reads the inputs. Each is a name, or an object with the name and bounds of an integer.
  private static func inputs(
    _ fields: inout SagaFields
  ) throws(SagaProblem) -> ([String], [String: ClosedRange<Int64>]) {
    var names = [String]()
    var seen = Set<String>()
    var bounds: [String: ClosedRange<Int64>] = [:]
    let list = fields.has("inputs") ? try fields.list("inputs") : []
    for (at, json) in list.enumerated() {
      var name = ""
      if case .text(let text) = json.value { name = text }
      if case .object = json.value {
        var input = try SagaFields(json, "inputs[\(at)]", "an input")
        name = try input.text("name")
        bounds[name] = try input.bounds()
        try input.finish()
      }
      guard !name.isEmpty, seen.insert(name).inserted else {
        throw fields.problem(
          "inputs", "expected an array of distinct, non-empty strings or objects with a 'name'")
      }
      names.append(name)
    }
    return (names, bounds)
  }

  private static let actions = ["put", "delete", "cas", "add", "append"]
  private static let stepActions = actions + ["check", "task", "signal"]

  private static func step(
    _ json: LocatedJSON, _ path: String, _ before: [Step], _ inputs: [String], in keyspace: String?
  ) throws(SagaProblem) -> Step {
    var fields = try SagaFields(json, path, "a step")
    let name = try fields.text("name")
    guard !before.contains(where: { $0.name == name }) else {
      throw fields.problem("name", "duplicate step name '\(name)'")
    }
    let reading = SagaStepParser(inputs: inputs, before: before)
    let named = stepActions.filter { fields.has($0) }
    guard named.count == 1, let action = named.first else {
      let what = named.isEmpty ? "no action" : "several actions (\(named.joined(separator: ", ")))"
      throw fields.problem(
        "", "the step has \(what); use exactly one of \(stepActions.joined(separator: ", "))")
    }
    var own = try fields.object(action, "the \(action) action")
    let ownKeyspace: String =
      if let keyspace, !own.offers("keyspace") { keyspace } else { try own.text("keyspace") }
    let isOutside: Bool = action == "task" || action == "signal"
    let mutation = Mutation(
      keyspace: ownKeyspace,
      key: isOutside ? SagaTemplate(parts: []) : try reading.template(&own, "key"),
      action: try reading.action(action, &own))
    var step = Step(name: name, mutation: mutation, line: json.line)
    if !isOutside {
      step.condition = try reading.condition(of: action, &own)
      step.timeToLiveMilliseconds = try own.timeToLive()
    }
    if action == "delete", own.offers("context") {
      step.context = try reading.template(&own, "context")
    }
    try own.finish()
    step.isPivot = try fields.flag("pivot")
    step.takesLock = try fields.flag("lock")
    step.timeoutMilliseconds = try fields.integer("timeout_ms")
    if fields.has("retry") {
      var retry = try fields.object("retry", "the retry policy")
      guard let times = try retry.integer("times") else {
        throw retry.problem("", "missing field 'times'")
      }
      step.retries = times
      step.retryMilliseconds = try retry.integer("pause_ms")
      try retry.finish()
    }
    if action == "task" {
      try readCompensation(ofTask: &step, &fields, isAfterPivot: before.contains(where: \.isPivot))
    } else if fields.has("compensate") {
      var inverse = try fields.object("compensate", "the compensation")
      guard let action = actions.first(where: { inverse.has($0) }) else {
        throw fields.problem("compensate", "expected one of \(actions.joined(separator: ", "))")
      }
      var body = try inverse.object(action, "the \(action) action")
      // A reference to the compensated step parses. `plan` rejects it later, because a compensation
      // cannot use step results.
      let reading = SagaStepParser(inputs: inputs, before: before + [step])
      step.compensation = try reading.action(action, &body)
      try body.finish()
      try inverse.finish()
    }
    try fields.finish()
    if let rule = reading.brokenRule(step) { throw fields.problem("", rule) }
    return step
  }

  /// A task's outcome can be unknown, so its author must state how it is compensated.
  private static func readCompensation(
    ofTask step: inout Step, _ fields: inout SagaFields, isAfterPivot: Bool
  ) throws(SagaProblem) {
    let forms = #"{"task": {"queue": "NAME"}}, or "none" if the task has no effect"#
    guard fields.has("compensate") else {
      if isAfterPivot { return }
      throw fields.problem("", "a task up to and including the pivot needs 'compensate': \(forms)")
    }
    if fields.takeWord("compensate", "none") { return }
    guard var inverse: SagaFields = try? fields.object("compensate", "the compensation"),
      inverse.has("task"), case .outside(var task, let input) = step.mutation.action
    else { throw fields.problem("compensate", "expected \(forms)") }
    var body: SagaFields = try inverse.object("task", "the compensating task")
    task.undoQueue = try body.text("queue")
    try body.finish()
    try inverse.finish()
    step.mutation.action = .outside(task, input: input)
  }
}

/// Parses and validates the parts of one step, given the inputs and earlier steps that it may refer
/// to.
struct SagaStepParser {
  private let inputs: [String]
  private let inputSet: Set<String>
  private let before: [SagaDefinition.Step]

  init(inputs: [String], before: [SagaDefinition.Step]) {
    self.inputs = inputs
    inputSet = Set(inputs)
    self.before = before
  }

  func template(
    _ fields: inout SagaFields, _ name: String
  ) throws(SagaProblem) -> SagaTemplate {
    let isValue: Bool = name == "value" || name == "expected" || name == "input"
    let (text, isJSON) = isValue ? try fields.value(name) : (try fields.textOrNumber(name), false)
    guard var template = SagaTemplate(text) else {
      throw fields.problem(name, "unterminated reference: '${' has no closing '}'")
    }
    template.isJSON = isJSON
    for part in template.parts {
      switch part {
      case .text: break
      case .input(let input):
        guard !inputSet.contains(input) else { continue }
        throw fields.problem(
          name,
          "unknown input '\(input)'"
            + SagaProblem.suggestion(for: input, among: inputs + before.map(\.name)))
      case .result(let step, let field):
        guard let found = before.first(where: { $0.name == step }) else {
          throw fields.problem(
            name,
            "no earlier step is named '\(step)'"
              + SagaProblem.suggestion(for: step, among: before.map(\.name)))
        }
        let results = found.mutation.action.results
        guard !results.contains(field) else { continue }
        throw fields.problem(
          name,
          "step '\(step)' has no result '\(field)'"
            + SagaProblem.suggestion(for: field, among: results))
      }
    }
    return template
  }

  func action(
    _ name: String, _ fields: inout SagaFields
  ) throws(SagaProblem) -> SagaDefinition.Action {
    switch name {
    case "put":
      return .put(value: try template(&fields, "value"), ifAbsent: try fields.flag("if_absent"))
    case "delete": return .delete
    case "check": return .check
    case "signal":
      let signal = OutsideStep(queue: nil, results: try fields.texts("results"))
      return .outside(signal, input: SagaTemplate(parts: []))
    case "task":
      let task = OutsideStep(queue: try fields.text("queue"), results: try fields.texts("results"))
      let input = fields.offers("input") ? try template(&fields, "input") : SagaTemplate(parts: [])
      return .outside(task, input: input)
    case "cas":
      return .cas(
        expected: try template(&fields, "expected"), value: try template(&fields, "value"))
    case "append": return .append(try template(&fields, "value"))
    default:
      let delta = try template(&fields, "delta")
      let bounds = try fields.bounds()
      return .add(delta: delta, minimum: bounds.lowerBound, maximum: bounds.upperBound)
    }
  }

  /// The `if_absent` of a put belongs to its action, which every cluster version can execute.
  func condition(
    of action: String, _ fields: inout SagaFields
  ) throws(SagaProblem) -> SagaDefinition.Precondition? {
    var found: [SagaDefinition.Precondition] = []
    if action != "put", try fields.flag("if_absent") { found.append(.absent) }
    if fields.offers("if_present") {
      guard try fields.flag("if_present") else {
        throw fields.problem("", "if_present must be true; remove it, or use if_absent")
      }
      found.append(.present)
    }
    if fields.offers("if_version") { found.append(.version(try template(&fields, "if_version"))) }
    guard found.count <= 1 else { throw fields.problem("", Self.severalConditions) }
    return found.first
  }

  private static let severalConditions =
    "the step has several conditions; use only one of if_absent, if_present, if_version"

  private func brokenCondition(_ step: SagaDefinition.Step) -> String? {
    switch step.mutation.action {
    case .put(_, ifAbsent: true) where step.condition != nil: Self.severalConditions
    case .put, .cas: nil
    case .check where step.condition == nil:
      "the check has no condition; add one of if_absent, if_present, if_version"
    case .check where step.compensation != nil: "a check changes nothing; remove 'compensate'"
    case .check, .delete, .add, .append, .outside:
      step.timeToLiveMilliseconds == nil ? nil : "only 'put' and 'cas' accept 'ttl_ms' or 'ttl'"
    }
  }

  private func brokenRange(_ step: SagaDefinition.Step) -> String? {
    if let time = step.timeToLiveMilliseconds,
      !TransactionLimits.timeToLive.contains(UInt64(clamping: time))
    {
      return "time to live of \(time) ms is out of range: must be between 1 ms and 100 years"
    }
    let range = step.outside == nil ? 10...86_400_000 : SagaLimits.waitMilliseconds
    if let timeout = step.timeoutMilliseconds, !range.contains(timeout) {
      return "timeout of \(timeout) ms is out of range: must be between 10 ms and "
        + (step.outside == nil ? "one day" : "30 days")
    }
    if !(0...100).contains(step.retries) {
      return "retry count \(step.retries) is out of range: must be between 0 and 100"
    }
    if let pause = step.retryMilliseconds, !(1...60_000).contains(pause) {
      return "retry pause of \(pause) ms is out of range: must be between 1 ms and one minute"
    }
    return nil
  }

  private func brokenRule(of outside: OutsideStep, in step: SagaDefinition.Step) -> String? {
    if let problem: String = outside.problem { return "'\(step.name)' \(problem)" }
    if step.takesLock || step.condition != nil {
      return "a task or a signal has no key, so it cannot have a lock or a condition"
    }
    if step.retries > 0 {
      return "a task or a signal cannot have 'retry'; a worker asks for another attempt itself"
    }
    if step.compensation != nil { return "a task or a signal cannot be compensated by a write" }
    guard let pivot = before.first(where: \.isPivot) else { return nil }
    if outside.undoQueue != nil {
      return "a step after the pivot '\(pivot.name)' is never compensated; remove 'compensate'"
    }
    return step.timeoutMilliseconds.map { _ in
      "a step after the pivot '\(pivot.name)' never times out; remove 'timeout_ms'"
    }
  }

  /// Returns an error message if the step is invalid at its position, and otherwise `nil`.
  /// `SagaDefinition.plan` checks further rules.
  func brokenRule(_ step: SagaDefinition.Step) -> String? {
    if let problem = brokenRange(step) ?? brokenCondition(step) { return problem }
    if let problem = step.outside.flatMap({ brokenRule(of: $0, in: step) }) { return problem }
    if step.mutation.key.hasResults { return "the key cannot depend on a step's result" }
    if case .add(let delta, _, _) = step.mutation.action, delta.isPlain,
      DecimalText.parse(Bytes(delta.plainText)) == nil
    {
      return "delta '\(delta.plainText)' is not an integer"
    }
    let pivot = before.first(where: \.isPivot)
    if step.isPivot {
      if let pivot { return "a saga can have only one pivot, and '\(pivot.name)' is the pivot" }
      if step.takesLock {
        return "the pivot cannot take a lock: locks are allowed only on steps before the pivot; "
          + "remove 'lock'"
      }
      if step.compensation != nil { return "the pivot is never compensated; remove 'compensate'" }
      return nil
    }
    guard let pivot else {
      if case .delete = step.mutation.action, !step.takesLock {
        return "a delete before the pivot needs a lock, so that the record can be restored; add "
          + "\"lock\": true, or move it after the pivot if a task or a signal follows it"
      }
      return nil
    }
    if step.takesLock { return "a step after the pivot '\(pivot.name)' cannot take a lock" }
    if step.compensation != nil {
      return "a step after the pivot '\(pivot.name)' is never compensated; remove 'compensate'"
    }
    switch step.mutation.action {
    case .cas, .put(_, ifAbsent: true):
      return "a step after the pivot '\(pivot.name)' cannot use 'cas' or 'if_absent': the "
        + "condition could fail, and steps after the pivot must succeed"
    case .put, .delete, .add, .append, .check, .outside:
      guard step.condition != nil else { return nil }
      return "a step after the pivot '\(pivot.name)' must succeed, so it cannot have a condition"
    }
  }
}
