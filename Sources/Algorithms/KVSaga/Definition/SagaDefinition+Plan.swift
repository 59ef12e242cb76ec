internal import KVBase
package import KVCommand

extension SagaDefinition {
  /// Builds the plan for this definition with the given inputs. `keyspace` looks up a keyspace by
  /// name.
  package func plan(
    inputs given: [String: String], createdMilliseconds: UInt64,
    keyspace: (String) -> KeyspaceDescriptor?
  ) throws(SagaProblem) -> SagaPlan {
    if let missing = inputs.first(where: { given[$0] == nil }) {
      throw SagaProblem(
        line: 1, path: "inputs", text: "missing input '\(missing)'; pass it as \(missing)=VALUE")
    }
    let declared = Set(inputs)
    if let unknown = given.keys.filter({ !declared.contains($0) }).min() {
      throw SagaProblem(
        line: 1, path: "inputs",
        text: "unknown input '\(unknown)'"
          + SagaProblem.suggestion(for: unknown, among: inputs))
    }
    for input in inputs { try check(input, given[input] ?? "") }
    let planner = SagaPlanner(definition: self, values: given)
    try planner.checkSize()
    var operations: [SagaOperation] = []
    for (at, step) in steps.enumerated() {
      // A definition that was built in code instead of parsed has not been validated yet.
      let parser = SagaStepParser(inputs: [], before: Array(steps[..<at]))
      if let rule = parser.brokenRule(step) { throw planner.problem(at, rule) }
      guard let found = keyspace(step.mutation.keyspace) else {
        throw planner.problem(at, "unknown keyspace '\(step.mutation.keyspace)'")
      }
      let isAP: Bool = found.mode == .ap && step.outside == nil
      if isAP { try planner.check(at, in: found) }
      var operation = try planner.operation(at, in: found.id)
      operation.isAP = isAP
      operations.append(operation)
    }
    let plan = SagaPlan(createdMilliseconds: createdMilliseconds, title: name, steps: operations)
      .withStages
    if let (step, text) = plan.problem {
      throw planner.problem(step, "'\(steps[step].name)' \(text)")
    }
    return plan
  }

  /// Checks the definition as far as that is possible without inputs and without a cluster, by
  /// assuming that each input is an integer. Throws if the saga cannot run.
  ///
  /// - Returns: A warning if kvctl cannot run the saga.
  package func validate() throws(SagaProblem) -> String? {
    for (at, step) in steps.enumerated() {
      let name: String = step.mutation.keyspace
      guard let rule: String = KeyspaceDescriptor.problem(withName: name) else { continue }
      throw SagaProblem(line: step.line, path: "steps[\(at)]", text: "'\(name)': \(rule)")
    }
    if let problem: SagaProblem = problemWithSampleInputs() { throw problem }
    return inputs.first { $0.contains("=") }
      .map { "kvctl cannot pass the input '\($0)', because its name contains '='" }
  }

  /// Plans the saga with different inputs, as if only the keyspaces with siblings were ap.
  private func problemWithSampleInputs() -> SagaProblem? {
    var samples: [String: String] = [:]
    for (at, name) in inputs.enumerated() {
      let bounds: ClosedRange<Int64> = inputBounds[name] ?? Int64.min...Int64.max
      samples[name] = String(min(max(1_000_003 + Int64(at), bounds.lowerBound), bounds.upperBound))
    }
    let names: [String] = steps.map(\.mutation.keyspace)
    var sample: SagaDefinition = self
    for at in steps.indices where steps[at].context != nil {
      sample.steps[at].context = SagaTemplate(parts: [.text("AAAA")])
    }
    do {
      let plan: SagaPlan = try sample.plan(inputs: samples, createdMilliseconds: 0) { name in
        let id = KeyspaceID(UInt32(1 + (names.firstIndex(of: name) ?? 0)))
        let hasSiblings = steps.contains { $0.context != nil && $0.mutation.keyspace == name }
        return KeyspaceDescriptor(
          id: id, name: name, mode: hasSiblings ? .ap : .cp,
          apSettings: APSettings(conflict: hasSiblings ? .siblings : .lastWriteWins))
      }
      _ = try SagaRequest(decoding: SagaRequest.start(plan).encoded)
      return nil
    } catch {
      return error as? SagaProblem ?? SagaProblem(line: 1, path: "steps", text: "\(error)")
    }
  }

  private func check(_ input: String, _ text: String) throws(SagaProblem) {
    guard let bounds = inputBounds[input] else { return }
    let rule: String
    switch DecimalText.parse(Bytes(text)) {
    case nil: rule = "an integer"
    case let value? where value < bounds.lowerBound: rule = "at least \(bounds.lowerBound)"
    case let value? where value > bounds.upperBound: rule = "at most \(bounds.upperBound)"
    default: return
    }
    throw SagaProblem(
      line: 1, path: "inputs", text: "invalid input \(input)='\(text)': must be \(rule)")
  }
}

/// Substitutes the inputs into the steps of a definition.
private struct SagaPlanner {
  let definition: SagaDefinition
  let values: [String: String]

  func problem(_ step: Int, _ text: String) -> SagaProblem {
    SagaProblem(line: definition.steps[step].line, path: "steps[\(step)]", text: text)
  }

  /// Measures the steps before they are built, because a short template can name a long input many
  /// times.
  func checkSize() throws(SagaProblem) {
    var size = 0
    for (at, step) in definition.steps.enumerated() {
      let actions = [step.mutation.action] + (step.compensation.map { [$0] } ?? [])
      var templates = [step.mutation.key] + actions.flatMap(\.templates)
      if case .version(let version) = step.condition { templates.append(version) }
      if let context: SagaTemplate = step.context { templates.append(context) }
      for template in templates {
        size += template.inputs.reduce(0) { $0 + (values[$1]?.utf8.count ?? 0) }
      }
      guard size > Limits.sagaPlanBytes else { continue }
      throw problem(
        at,
        "saga too large: at least \(size) bytes with its inputs filled in (limit "
          + "\(Limits.sagaPlanBytes))")
    }
  }

  /// Validates a step in an ap keyspace.
  func check(_ at: Int, in keyspace: KeyspaceDescriptor) throws(SagaProblem) {
    let name = keyspace.name
    guard !keyspace.isMergeable else {
      throw problem(
        at,
        "'\(name)' is a \(keyspace.apSettings.conflict.name) keyspace, in which a repeated step "
          + "could take effect twice; use a cp keyspace or a task")
    }
    guard let pivot = definition.pivot, pivot < at else {
      throw problem(
        at,
        "'\(name)' is an ap keyspace, so the step cannot be compensated; move it after the step "
          + "with \"pivot\": true")
    }
    guard keyspace.keepsSiblings == (definition.steps[at].context != nil) else {
      throw problem(
        at,
        keyspace.keepsSiblings
          ? "'\(name)' is an ap keyspace that keeps concurrent writes as siblings, so a step can "
            + "only be a delete with the 'context' of a read"
          : "'\(name)' keeps no siblings; remove 'context'")
    }
    guard definition.steps[at].mutation.action.suitsAP else {
      throw problem(at, "'\(name)' is an ap keyspace, which supports only put and delete steps")
    }
  }

  func operation(_ at: Int, in keyspace: KeyspaceID) throws(SagaProblem) -> SagaOperation {
    let step = definition.steps[at]
    let pivot = definition.pivot ?? definition.steps.count
    let role: SagaOperation.Role = at < pivot ? .compensatable : at == pivot ? .pivot : .retriable
    if case .outside(var outside, let template) = step.mutation.action {
      outside.hasJSONInput = template.isJSON
      let (input, later) = try value(template, of: at)
      var operation = SagaOperation(
        outside, named: step.name, in: keyspace, input: input, role: role)
      operation.value = later
      if let time: Int64 = step.timeoutMilliseconds { operation.timeoutMilliseconds = UInt32(time) }
      return operation
    }
    // An empty input often comes from an unset variable, and would select another record.
    if let empty = step.mutation.key.inputs.first(where: { values[$0] == "" }) {
      throw problem(at, "input '\(empty)' is empty, but it is part of the key; give it a value")
    }
    let key = try constant(step.mutation.key, of: at, "the key")
    guard (1...Limits.keyBytes).contains(key.count) else {
      throw problem(at, "invalid key length \(key.count): must be 1 to \(Limits.keyBytes) bytes")
    }
    let (mutation, value) = try mutation(step.mutation.action, of: at)
    var operation = SagaOperation(keyspace, key, mutation, role: role, takesLock: step.takesLock)
    operation.context = try context(of: at)
    operation.name = step.name
    operation.value = value
    operation.condition = try condition(of: at)
    operation.isCheck = step.mutation.action == .check
    // These conversions cannot overflow, because the ranges have already been validated.
    if let milliseconds = step.timeoutMilliseconds {
      operation.timeoutMilliseconds = UInt32(milliseconds)
    }
    operation.timeToLiveMilliseconds = UInt64(step.timeToLiveMilliseconds ?? 0)
    operation.retries = UInt8(step.retries)
    if let milliseconds = step.retryMilliseconds {
      operation.retryMilliseconds = UInt32(milliseconds)
    }
    if let compensation = step.compensation {
      let (mutation, value) = try self.mutation(compensation, of: at)
      guard value == nil else {
        throw problem(at, "a compensation cannot refer to step results")
      }
      operation.compensation = .mutation(mutation)
    }
    return operation
  }

  private func context(of at: Int) throws(SagaProblem) -> Bytes? {
    guard let template: SagaTemplate = definition.steps[at].context else { return nil }
    let text: String = try constant(template, of: at, "the context").string
    guard let bytes: [UInt8] = Encodings.bytes(base64: text),
      (1...Int(UInt16.max)).contains(bytes.count)
    else { throw problem(at, "invalid context: expected the base64 context of a read of the key") }
    return Bytes(bytes)
  }

  private func condition(of at: Int) throws(SagaProblem) -> Condition {
    switch definition.steps[at].condition {
    case nil: return .always
    case .present: return .ifPresent
    case .absent: return .ifAbsent
    case .version(let template):
      let text = try constant(template, of: at, "the expected version").text ?? ""
      guard let version = UInt64(text) else {
        throw problem(at, "invalid if_version '\(text)': must be an integer of at least 0")
      }
      return .ifVersion(LogIndex(version))
    }
  }

  /// Returns the mutation for an action. If its value depends on the results of earlier steps, also
  /// returns the value to compute later.
  private func mutation(
    _ action: SagaDefinition.Action, of at: Int
  ) throws(SagaProblem) -> (KeyMutation, SagaValue?) {
    switch action {
    case .put(let template, let ifAbsent):
      let (value, later) = try value(template, of: at)
      return (.put(value: value, condition: ifAbsent ? .ifAbsent : .always), later)
    case .delete: return (.delete(), nil)
    case .check, .outside: return (.put(value: Bytes()), nil)
    case .cas(let expected, let template):
      let (value, later) = try value(template, of: at)
      return (
        .put(
          value: value, condition: .ifValue(try constant(expected, of: at, "the expected value"))),
        later
      )
    case .append(let template):
      let (value, later) = try value(template, of: at)
      return (.append(suffix: value), later)
    case .add(let template, let minimum, let maximum):
      let (text, later) = try value(template, of: at)
      guard let delta = later == nil ? SagaOperation.delta(text) : 0 else {
        let inputs = template.inputs.map { " (input \($0) is '\(values[$0] ?? "")')" }.joined()
        throw problem(at, "delta '\(text.text ?? "")' is not an integer\(inputs)")
      }
      return (.add(delta: delta, minimum: minimum, maximum: maximum), later)
    }
  }

  private func constant(
    _ template: SagaTemplate, of at: Int, _ what: String
  ) throws(SagaProblem) -> Bytes {
    let (value, later) = try value(template, of: at)
    guard later == nil else {
      throw problem(at, "\(what) cannot depend on a step's result")
    }
    return value
  }

  private func value(
    _ template: SagaTemplate, of at: Int
  ) throws(SagaProblem) -> (Bytes, later: SagaValue?) {
    var pieces: [SagaValue.Piece] = []
    var text = ""
    for part in template.parts {
      switch part {
      case .text(let own): text += own
      case .input(let name) where template.isJSON: text += SagaTemplate.escaped(values[name] ?? "")
      case .input(let name): text += values[name] ?? ""
      case .result(let step, let field):
        guard let number = definition.steps.firstIndex(where: { $0.name == step }),
          let piece: SagaValue.Piece = piece(field, of: number, isEscaped: template.isJSON)
        else { throw problem(at, "unknown step result '\(step).\(field)'") }
        if !text.isEmpty { pieces.append(.bytes(Bytes(text))) }
        text = ""
        pieces.append(piece)
      }
    }
    guard !pieces.isEmpty else { return (Bytes(text), nil) }
    if !text.isEmpty { pieces.append(.bytes(Bytes(text))) }
    return (Bytes(), SagaValue(pieces))
  }

  private func piece(_ field: String, of step: Int, isEscaped: Bool) -> SagaValue.Piece? {
    guard let outside: OutsideStep = definition.steps[step].outside else {
      return SagaValue.Field.allCases.first { $0.name == field }.map { .answer(step: step, $0) }
    }
    guard outside.results.contains(field) else { return nil }
    return .field(step: step, name: Bytes(field), isEscaped: isEscaped)
  }
}

extension SagaDefinition.Action {
  fileprivate var suitsAP: Bool {
    switch self {
    case .put, .delete: true
    case .cas, .add, .append, .check, .outside: false
    }
  }

  fileprivate var templates: [SagaTemplate] {
    switch self {
    case .put(let value, _), .append(let value), .add(let value, _, _), .outside(_, let value):
      [value]
    case .cas(let expected, let value): [expected, value]
    case .delete, .check: []
    }
  }
}
