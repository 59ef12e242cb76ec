/// A saga as its author defines it in JSON:
///
///     {
///       "name": "transfer",
///       "inputs": ["from", "to", {"name": "amount", "minimum": 0}],
///       "steps": [
///         {"name": "debit", "lock": true,
///          "add": {"keyspace": "money", "key": "${from}", "delta": "-${amount}", "minimum": 0}},
///         {"name": "credit",
///          "add": {"keyspace": "money", "key": "${to}", "delta": "${amount}"}}
///       ]
///     }
///
/// Steps are executed in order. If a step is rejected, the earlier steps are compensated. A step
/// with `"pivot": true` is the point of no return: later steps are resent until they get a result,
/// and one that keeps being rejected needs an operator. A step can also be a task for an outside
/// worker, or wait for a signal.
package struct SagaDefinition: Hashable, Sendable {
  package enum Action: Hashable, Sendable {
    case put(value: SagaTemplate, ifAbsent: Bool)
    case delete
    case cas(expected: SagaTemplate, value: SagaTemplate)
    case add(delta: SagaTemplate, minimum: Int64, maximum: Int64)
    case append(SagaTemplate)
    /// Changes nothing, so the step only evaluates its condition.
    case check
    /// A task with its input, or a signal. The step's key is ignored.
    case outside(OutsideStep, input: SagaTemplate)

    /// The result fields of this action that later steps can refer to.
    var results: [String] {
      let fields: [SagaValue.Field]
      switch self {
      case .put, .cas, .check: fields = [.version]
      case .delete: fields = [.existed, .version]
      case .add: fields = [.sum, .version]
      case .append: fields = [.length, .version]
      case .outside(let step, _): return step.results
      }
      return fields.map(\.name)
    }
  }

  package enum Precondition: Hashable, Sendable {
    case present
    case absent
    case version(SagaTemplate)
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
    package var condition: Precondition?
    package var timeToLiveMilliseconds: Int64?
    /// For a delete of siblings, the context of a read in base64.
    package var context: SagaTemplate?
    package var isPivot = false
    package var takesLock = false
    /// A custom compensation on the same key, used instead of the action's inverse.
    package var compensation: Action?
    /// How long to wait for a response before the step times out; `nil` selects the default. Steps
    /// after the pivot never time out.
    package var timeoutMilliseconds: Int64?
    /// How many times the step is retried if it is rejected, and the delay before the first retry.
    package var retries: Int64 = 0
    package var retryMilliseconds: Int64?
    /// The step's line in the definition, 1-based.
    package var line = 1

    package init(name: String, mutation: Mutation, line: Int = 1) {
      self.name = name
      self.mutation = mutation
      self.line = line
    }

    var outside: OutsideStep? {
      if case .outside(let step, _) = mutation.action { step } else { nil }
    }
  }

  package var name: String
  package var inputs: [String]
  /// The allowed values of the inputs that must be integers, by input name.
  var inputBounds: [String: ClosedRange<Int64>] = [:]
  package var steps: [Step]

  package init(name: String, inputs: [String] = [], steps: [Step] = []) {
    self.name = name
    self.inputs = inputs
    self.steps = steps
  }

  /// Index of the pivot step, which is the point of no return; `nil` if there is none.
  package var pivot: Int? { steps.firstIndex(where: \.isPivot) }
}
