internal import KVBase
package import KVSaga

/// A saga that is put together in code, where a definition in JSON would be read:
///
///     var order = SagaBuilder("order")
///     let reserve = order.add("stock/tea", -1, within: 0...Int64.max)
///     order.put("order/17", "left: \(reserve.sum)", as: SagaStepOptions(lock: true))
///     order.add("account/al", -30, within: 0...Int64.max, as: SagaStepOptions(pivot: true))
///     let saga = try await client.runSaga(order)
///
/// The steps are carried out in the order in which they are added. What is wrong with them is said
/// when the saga is started.
public struct SagaBuilder: Sendable {
  package private(set) var definition: SagaDefinition

  /// A saga without steps. `name`: for people, and for its id.
  public init(_ name: String) { definition = SagaDefinition(name: name) }

  /// Sets a record; where `ifAbsent` is true only if there is none.
  @discardableResult
  public mutating func put(
    _ key: String, _ value: SagaText, ifAbsent: Bool = false,
    as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    append("put", key, .put(value: SagaTemplate(parts: value.parts), ifAbsent: ifAbsent), options)
  }

  /// Sets a record that has the value `expected`.
  @discardableResult
  public mutating func compareAndSet(
    _ key: String, expected: String, _ value: SagaText,
    as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    let expected = SagaTemplate(parts: [.text(expected)])
    return append(
      "cas", key, .cas(expected: expected, value: SagaTemplate(parts: value.parts)), options)
  }

  /// Adds to a counter that stays within `bounds`.
  @discardableResult
  public mutating func add(
    _ key: String, _ delta: Int64, within bounds: ClosedRange<Int64> = Int64.min...Int64.max,
    as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    let delta = SagaTemplate(parts: [.text("\(delta)")])
    return append(
      "add", key, .add(delta: delta, minimum: bounds.lowerBound, maximum: bounds.upperBound),
      options)
  }

  /// Puts something after the end of a record.
  @discardableResult
  public mutating func append(
    _ key: String, _ suffix: SagaText, as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    append("append", key, .append(SagaTemplate(parts: suffix.parts)), options)
  }

  /// Deletes a record. Before the pivot that takes a lock.
  @discardableResult
  public mutating func delete(
    _ key: String, as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    append("delete", key, .delete, options)
  }

  private mutating func append(
    _ what: String, _ key: String, _ action: SagaDefinition.Action, _ options: SagaStepOptions
  ) -> SagaStepReference {
    let name = options.name ?? "\(definition.steps.count + 1)-\(what)"
    let mutation = SagaDefinition.Mutation(
      keyspace: options.keyspace, key: SagaTemplate(parts: [.text(key)]), action: action)
    var step = SagaDefinition.Step(name: name, mutation: mutation)
    step.isPivot = options.isPivot
    step.takesLock = options.takesLock
    step.timeoutMilliseconds = options.timeout.map { Self.milliseconds($0) }
    step.retries = Int64(options.retries)
    step.retryMilliseconds = options.retryPause.map { Self.milliseconds($0) }
    step.compensation = options.compensation?.action
    definition.steps.append(step)
    return SagaStepReference(name: name)
  }

  private static func milliseconds(_ duration: Duration) -> Int64 {
    Int64(clamping: TimeAmount(duration).milliseconds)
  }
}

/// What can be said of a step beside what it does.
public struct SagaStepOptions: Hashable, Sendable {
  /// Instead of the value before the step, or of the addition that takes it back: on the same
  /// record.
  public enum Compensation: Hashable, Sendable {
    /// Sets the record.
    case put(String)
    /// Deletes it.
    case delete
    /// Adds to it.
    case add(Int64)
    /// Puts something after its end.
    case append(String)

    fileprivate var action: SagaDefinition.Action {
      func text(_ text: String) -> SagaTemplate { SagaTemplate(parts: [.text(text)]) }
      return switch self {
      case .put(let value): .put(value: text(value), ifAbsent: false)
      case .delete: .delete
      case .add(let delta): .add(delta: text("\(delta)"), minimum: .min, maximum: .max)
      case .append(let suffix): .append(text(suffix))
      }
    }
  }

  /// The keyspace's name.
  public var keyspace: String
  /// For people; `nil`: what it does, with its number.
  public var name: String?
  /// Until the saga has ended others find the record as it was, and can't write it.
  public var takesLock: Bool
  /// From this step on there is no way back.
  public var isPivot: Bool
  /// How long it may be without an answer; `nil`: 10 seconds.
  public var timeout: Duration?
  /// How often it is tried again where it is refused.
  public var retries: Int
  /// Before the first of these tries, then twice as long each time; `nil`: 100 milliseconds.
  public var retryPause: Duration?
  /// What undoes it; `nil`: the inverse.
  public var compensation: Compensation?

  /// A step in the keyspace `default`, with nothing special to it, unless told otherwise.
  public init(
    keyspace: String = "default", name: String? = nil, lock: Bool = false, pivot: Bool = false,
    timeout: Duration? = nil, retries: Int = 0, retryPause: Duration? = nil,
    compensation: Compensation? = nil
  ) {
    self.keyspace = keyspace
    self.name = name
    takesLock = lock
    isPivot = pivot
    self.timeout = timeout
    self.retries = retries
    self.retryPause = retryPause
    self.compensation = compensation
  }
}

/// A step of a saga that is being put together: later ones can have in them what it answers.
public struct SagaStepReference: Hashable, Sendable {
  /// Something that is known when the step has taken effect.
  public struct Answer: Hashable, Sendable {
    fileprivate let part: SagaTemplate.Part
  }

  let name: String

  /// The record's version.
  public var version: Answer { answer(.version) }
  /// Of an addition.
  public var sum: Answer { answer(.sum) }
  /// Of an append: bytes of the value.
  public var length: Answer { answer(.length) }
  /// Of a delete: `true` or `false`.
  public var existed: Answer { answer(.existed) }

  private func answer(_ field: SagaValue.Field) -> Answer {
    Answer(part: .result(step: name, field: field.name))
  }
}

/// A text that may have in it what earlier steps answer: `"left: \(reserve.sum)"`.
public struct SagaText: Hashable, Sendable, ExpressibleByStringInterpolation {
  /// Gathers the parts of a literal.
  public struct StringInterpolation: StringInterpolationProtocol {
    fileprivate var parts: [SagaTemplate.Part] = []

    /// Nothing yet.
    public init(literalCapacity: Int, interpolationCount: Int) {}
    /// A part as it stands there.
    public mutating func appendLiteral(_ literal: String) {
      if !literal.isEmpty { parts.append(.text(literal)) }
    }
    /// What a step answers.
    public mutating func appendInterpolation(_ answer: SagaStepReference.Answer) {
      parts.append(answer.part)
    }
    /// Anything that is known already.
    public mutating func appendInterpolation(_ value: some CustomStringConvertible) {
      appendLiteral("\(value)")
    }
  }

  let parts: [SagaTemplate.Part]

  /// A text without answers.
  public init(_ text: String) { parts = text.isEmpty ? [] : [.text(text)] }
  /// A literal without answers.
  public init(stringLiteral value: String) { self.init(value) }
  /// A literal with answers in it.
  public init(stringInterpolation: StringInterpolation) { parts = stringInterpolation.parts }
}
