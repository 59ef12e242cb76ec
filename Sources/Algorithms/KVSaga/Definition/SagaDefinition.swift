/// A workflow as its author writes it, in JSON:
///
///     {
///       "name": "transfer",
///       "inputs": ["from", "to", "amount"],
///       "steps": [
///         {"name": "debit", "lock": true,
///          "add": {"keyspace": "money", "key": "${from}", "delta": "-${amount}", "minimum": 0}},
///         {"name": "credit",
///          "add": {"keyspace": "money", "key": "${to}", "delta": "${amount}"}}
///       ]
///     }
///
/// Steps are carried out one after the other. Where one is refused, those before it are undone.
/// From a step with `"pivot": true` on there is no way back: what follows is tried until it has
/// taken effect, and may touch only keys that an earlier step has marked, or `put` and `delete` in
/// an ap keyspace that keeps the last write.
package struct SagaDefinition: Hashable, Sendable {
  package enum Action: Hashable, Sendable {
    case put(value: SagaTemplate, ifAbsent: Bool)
    case delete
    case cas(expected: SagaTemplate, value: SagaTemplate)
    case add(delta: SagaTemplate, minimum: Int64, maximum: Int64)
    case append(SagaTemplate)

    /// What later steps can refer to.
    var results: [SagaValue.Field] {
      switch self {
      case .put, .cas: [.version]
      case .delete: [.existed, .version]
      case .add: [.sum, .version]
      case .append: [.length, .version]
      }
    }
  }

  package struct Mutation: Hashable, Sendable {
    package var keyspace: String
    package var key: SagaTemplate
    package var action: Action

    package init(keyspace: String, key: SagaTemplate, action: Action) {
      self.keyspace = keyspace
      self.key = key
      self.action = action
    }
  }

  package struct Step: Hashable, Sendable {
    package var name: String
    package var mutation: Mutation
    package var isPivot = false
    package var takesLock = false
    /// Instead of the inverse: on the same key.
    package var compensation: Action?
    /// How long the step may be without an answer before it is given up; `nil`: the default.
    package var timeoutMilliseconds: Int64?
    /// How often it is tried again where it is refused, and how long before the first time.
    package var retries: Int64 = 0
    package var retryMilliseconds: Int64?
    /// Where it stands, counted from 1.
    package var line = 1

    package init(name: String, mutation: Mutation, line: Int = 1) {
      self.name = name
      self.mutation = mutation
      self.line = line
    }
  }

  package var name: String
  package var inputs: [String]
  package var steps: [Step]

  package init(name: String, inputs: [String] = [], steps: [Step] = []) {
    self.name = name
    self.inputs = inputs
    self.steps = steps
  }

  /// The step from which on there is no way back.
  package var pivot: Int? { steps.firstIndex(where: \.isPivot) }
}
