internal import KVBase
internal import KVClientCore
internal import KVSaga

/// Builds a saga in code, as an alternative to a JSON definition.
///
///     var order = SagaBuilder("order")
///     let reserve = order.add("stock/tea", -1, within: 0...Int64.max)
///     order.put("order/17", "left: \(reserve.sum)", as: SagaStepOptions(lock: true))
///     order.add("account/al", -30, within: 0...Int64.max, as: SagaStepOptions(pivot: true))
///     let saga = try await client.runSaga(order)
///
/// Steps run in the order in which they are added. The builder does not validate them; invalid
/// steps are reported when the saga is started. A step that names no keyspace uses the one in the
/// `Options` of the call that starts the saga.
public struct SagaBuilder: Sendable {
  private var definition: SagaDefinition
  /// The indexes of the steps that name no keyspace.
  private var stepsWithoutKeyspace: [Int] = []

  /// Creates a builder with no steps.
  ///
  /// - Parameter name: A descriptive name for the saga. A generated saga ID starts with the first
  ///   40 characters of the name.
  public init(_ name: String) { definition = SagaDefinition(name: name) }

  /// Adds a step that sets the value of a key.
  ///
  /// - Parameters:
  ///   - key: The key to write.
  ///   - value: The value, which may interpolate the results of earlier steps.
  ///   - ifAbsent: Whether the step is refused if the key already exists.
  ///   - timeToLive: The time from the step until the value expires, or `nil` for no expiry.
  ///   - options: The step's keyspace, lock, retry and compensation settings.
  /// - Returns: A reference through which later steps can use this step's `version`.
  @discardableResult
  public mutating func put(
    _ key: String, _ value: SagaText, ifAbsent: Bool = false, timeToLive: Duration?,
    as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    append(
      "put", key, .put(value: SagaTemplate(parts: value.parts), ifAbsent: ifAbsent), options,
      timeToLive)
  }

  /// Adds a step like `put(_:_:ifAbsent:timeToLive:as:)`, whose value does not expire.
  @discardableResult
  public mutating func put(
    _ key: String, _ value: SagaText, ifAbsent: Bool = false,
    as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    put(key, value, ifAbsent: ifAbsent, timeToLive: nil, as: options)
  }

  /// Adds a step like `compareAndSet(_:expected:_:timeToLive:as:)`, whose value does not expire.
  @discardableResult
  public mutating func compareAndSet(
    _ key: String, expected: String, _ value: SagaText,
    as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    compareAndSet(key, expected: expected, value, timeToLive: nil, as: options)
  }

  /// Adds a step that sets the value of a key if the key currently has an expected value.
  ///
  /// - Parameters:
  ///   - key: The key to write.
  ///   - expected: The value that the key must have. Otherwise the step is refused.
  ///   - value: The new value, which may interpolate the results of earlier steps.
  ///   - timeToLive: The time from the step until the value expires, or `nil` for no expiry.
  ///   - options: The step's keyspace, lock, retry and compensation settings.
  /// - Returns: A reference through which later steps can use this step's `version`.
  @discardableResult
  public mutating func compareAndSet(
    _ key: String, expected: String, _ value: SagaText, timeToLive: Duration?,
    as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    let expected = SagaTemplate(parts: [.text(expected)])
    return append(
      "cas", key, .cas(expected: expected, value: SagaTemplate(parts: value.parts)), options,
      timeToLive)
  }

  /// Adds a step that increments or decrements a counter.
  ///
  /// - Parameters:
  ///   - key: The key of the counter.
  ///   - delta: The amount to add, which may be negative.
  ///   - bounds: The range in which the sum must lie. Otherwise the step is refused.
  ///   - options: The step's keyspace, lock, retry and compensation settings.
  /// - Returns: A reference through which later steps can use this step's `sum` and `version`.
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

  /// Adds a step that appends to the value of a key.
  ///
  /// - Parameters:
  ///   - key: The key to append to.
  ///   - suffix: The text to append, which may interpolate the results of earlier steps.
  ///   - options: The step's keyspace, lock, retry and compensation settings.
  /// - Returns: A reference through which later steps can use this step's `length` and `version`.
  @discardableResult
  public mutating func append(
    _ key: String, _ suffix: SagaText, as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    append("append", key, .append(SagaTemplate(parts: suffix.parts)), options)
  }

  /// Adds a step that deletes a key.
  ///
  /// - Parameters:
  ///   - key: The key to delete.
  ///   - options: The step's settings. A delete must set `lock: true` if it comes before the pivot
  ///     or the saga has no pivot.
  /// - Returns: A reference through which later steps can use this step's `existed` and `version`.
  @discardableResult
  public mutating func delete(
    _ key: String, as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    append("delete", key, .delete, options)
  }

  /// Adds a step that deletes the siblings that a read has seen, in an ap keyspace. It must follow
  /// the pivot.
  ///
  /// - Parameters:
  ///   - key: The key to delete.
  ///   - context: The context of the read. Values that were written later survive.
  ///   - options: The step's settings.
  /// - Returns: A reference through which later steps can use this step's `version`.
  @discardableResult
  public mutating func delete(
    _ key: String, context: ReadContext, as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    let reference: SagaStepReference = delete(key, as: options)
    let text = SagaTemplate(parts: [.text(Encodings.base64(context.bytes))])
    definition.steps[definition.steps.count - 1].context = text
    return reference
  }

  /// Adds a step that a worker executes (see `Client.work(on:parallel:timeToLive:options:_:)`).
  ///
  /// - Parameters:
  ///   - queue: The queue from which workers claim the task.
  ///   - input: The task's input, of at most 8 KiB. It may interpolate earlier results.
  ///   - results: The fields that the task's result must have.
  ///   - undoQueue: The queue of the task's compensation. Pass `nil` only if the task has no effect
  ///     or follows the pivot.
  ///   - options: The step's keyspace, name, pivot and timeout. The timeout defaults to one hour.
  /// - Returns: A reference whose subscript gives later steps the fields of the result.
  @discardableResult
  public mutating func task(
    _ queue: String, input: SagaText = "", results: [String] = [], undoQueue: String?,
    as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    let task = OutsideStep(queue: queue, undoQueue: undoQueue, results: results)
    return append("task", "", .outside(task, input: SagaTemplate(parts: input.parts)), options)
  }

  /// Adds a step that waits for `Client.signalSaga(_:step:result:options:)`.
  ///
  /// - Parameters:
  ///   - name: The name of the step, which replaces the one in `options`.
  ///   - results: The fields that the signal's result must have.
  ///   - timeout: How long to wait, at most 30 days. `nil` means that of `options`, or one hour.
  ///   - options: The step's keyspace and pivot.
  /// - Returns: A reference whose subscript gives later steps the fields of the result.
  @discardableResult
  public mutating func signal(
    _ name: String, results: [String] = [], timeout: Duration? = nil,
    as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    var options: SagaStepOptions = options
    options.name = name
    options.timeout = timeout ?? options.timeout
    let signal = OutsideStep(queue: nil, results: results)
    return append("signal", "", .outside(signal, input: SagaTemplate(parts: [])), options)
  }

  /// Adds a step that changes nothing, and is refused unless a record meets a condition.
  ///
  /// - Parameters:
  ///   - key: The key to check.
  ///   - condition: The condition, which replaces the one in `options`.
  ///   - options: The step's settings. With `lock: true`, other clients cannot change the record
  ///     until the saga ends.
  /// - Returns: A reference through which later steps can use the record's `version`.
  @discardableResult
  public mutating func check(
    _ key: String, _ condition: SagaStepOptions.Condition,
    as options: SagaStepOptions = SagaStepOptions()
  ) -> SagaStepReference {
    var options = options
    options.condition = condition
    return append("check", key, .check, options)
  }

  private mutating func append(
    _ what: String, _ key: String, _ action: SagaDefinition.Action, _ options: SagaStepOptions,
    _ timeToLive: Duration? = nil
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
    step.compensation = options.compensation?.action(within: options.compensationBounds)
    step.condition = options.condition?.precondition
    step.timeToLiveMilliseconds = timeToLive.map {
      Int64(clamping: TimeAmount($0).millisecondsRoundedUp)
    }
    if options.namedKeyspace == nil { stepsWithoutKeyspace.append(definition.steps.count) }
    definition.steps.append(step)
    return SagaStepReference(name: name)
  }

  /// Returns the definition, with `keyspace` in the steps that name none.
  func definition(in keyspace: String) -> SagaDefinition {
    var definition = definition
    for at in stepsWithoutKeyspace { definition.steps[at].mutation.keyspace = keyspace }
    return definition
  }

  private static func milliseconds(_ duration: Duration) -> Int64 {
    Int64(clamping: TimeAmount(duration).milliseconds)
  }
}

/// The settings of a saga step.
public struct SagaStepOptions: Hashable, Sendable {
  /// A custom compensation, applied to the same record as the step. It replaces the default, which
  /// restores the previous value if no other writer has changed the record. If others have only
  /// added to a counter, the default subtracts the step's amount.
  public enum Compensation: Hashable, Sendable {
    /// Sets the record to this value.
    case put(String)
    /// Deletes the record.
    case delete
    /// Adds this amount to the counter.
    case add(Int64)
    /// Appends this text to the value.
    case append(String)

    fileprivate func action(within bounds: ClosedRange<Int64>) -> SagaDefinition.Action {
      func text(_ text: String) -> SagaTemplate { SagaTemplate(parts: [.text(text)]) }
      return switch self {
      case .put(let value): .put(value: text(value), ifAbsent: false)
      case .delete: .delete
      case .add(let delta):
        .add(delta: text("\(delta)"), minimum: bounds.lowerBound, maximum: bounds.upperBound)
      case .append(let suffix): .append(text(suffix))
      }
    }
  }

  /// A condition that a step's record must meet.
  public enum Condition: Hashable, Sendable {
    /// The record exists.
    case present
    /// The record does not exist.
    case absent
    /// The record has this version. Only a saga's first step on a key can have this condition.
    /// Unless that step is the pivot, any write of the key needs a lock on that step, and the
    /// default compensation.
    case version(UInt64)

    fileprivate var precondition: SagaDefinition.Precondition {
      switch self {
      case .present: .present
      case .absent: .absent
      case .version(let version): .version(SagaTemplate(parts: [.text("\(version)")]))
      }
    }
  }

  fileprivate private(set) var namedKeyspace: String?
  /// The name of the keyspace that contains the step's key. If it was never set, it reads as
  /// `default`, and the step uses the keyspace in the `Options` of the call that starts the saga.
  public var keyspace: String {
    get { namedKeyspace ?? "default" }
    set { namedKeyspace = newValue }
  }
  /// A descriptive name for the step. If `nil`, the name is the step's number and operation, such
  /// as `2-put`.
  public var name: String?
  /// Whether the step locks its record. Until the saga ends or restarts, other clients cannot write
  /// the record. They read the previous value unless they set `Options.includesPending`.
  public var takesLock: Bool
  /// Whether the step is the pivot. Once the pivot has taken effect, the saga can no longer be
  /// compensated.
  public var isPivot: Bool
  /// How long the saga waits for a response to the step. `nil` means 10 seconds. Steps after the
  /// pivot never time out.
  public var timeout: Duration?
  /// The number of times that the step is retried if it is refused, at most 100.
  public var retries: Int
  /// The delay before the first retry, from 1 ms to 1 minute. The delay doubles with each retry, up
  /// to about a minute, and has jitter. `nil` means 100 milliseconds.
  public var retryPause: Duration?
  /// How to compensate the step. `nil` means the inverse of the step.
  public var compensation: Compensation?
  /// The range in which the sum of a custom `add` compensation must lie. Otherwise the compensation
  /// is refused, and the saga is stuck. Other compensations ignore it.
  public var compensationBounds: ClosedRange<Int64>
  /// The step is refused unless its record meets this condition. Steps after the pivot cannot have
  /// one.
  public var condition: Condition?

  /// Creates the settings of a saga step.
  ///
  /// - Parameters:
  ///   - keyspace: The name of the keyspace that contains the step's key, or `nil` for the keyspace
  ///     in the `Options` of the call that starts the saga.
  ///   - name: A descriptive name, or `nil` for the step's number and operation.
  ///   - lock: Whether the step locks its record until the saga ends.
  ///   - pivot: Whether the step is the saga's point of no return.
  ///   - timeout: How long the saga waits for a response to the step. `nil` means 10 seconds.
  ///   - retries: The number of times that the step is retried if it is refused.
  ///   - retryPause: The delay before the first retry. `nil` means 100 milliseconds.
  ///   - compensation: A custom compensation, or `nil` for the inverse of the step.
  ///   - compensationBounds: The range in which the sum of a custom `add` compensation must lie.
  ///   - condition: A condition that the step's record must meet.
  public init(
    keyspace: String? = nil, name: String? = nil, lock: Bool = false, pivot: Bool = false,
    timeout: Duration? = nil, retries: Int = 0, retryPause: Duration? = nil,
    compensation: Compensation? = nil,
    compensationBounds: ClosedRange<Int64> = Int64.min...Int64.max, condition: Condition? = nil
  ) {
    namedKeyspace = keyspace
    self.name = name
    takesLock = lock
    isPivot = pivot
    self.timeout = timeout
    self.retries = retries
    self.retryPause = retryPause
    self.compensation = compensation
    self.compensationBounds = compensationBounds
    self.condition = condition
  }

  /// Creates the settings of a saga step that has no condition and no compensation bounds.
  public init(
    keyspace: String? = nil, name: String? = nil, lock: Bool = false, pivot: Bool = false,
    timeout: Duration? = nil, retries: Int = 0, retryPause: Duration? = nil,
    compensation: Compensation? = nil
  ) {
    self.init(
      keyspace: keyspace, name: name, lock: lock, pivot: pivot, timeout: timeout, retries: retries,
      retryPause: retryPause, compensation: compensation, condition: nil)
  }
}

/// A reference to a step in a `SagaBuilder`. Later steps can interpolate the step's results into
/// their values.
public struct SagaStepReference: Hashable, Sendable {
  /// A placeholder for a result that is known only after the step has taken effect.
  public struct Answer: Hashable, Sendable {
    fileprivate let part: SagaTemplate.Part
  }

  let name: String

  /// The version of the record after the step.
  public var version: Answer { answer(.version) }
  /// The value of the counter after an `add` step.
  public var sum: Answer { answer(.sum) }
  /// The length of the value after an `append` step, in bytes.
  public var length: Answer { answer(.length) }
  /// Whether the record existed before a `delete` step in a cp keyspace, as `true` or `false`.
  public var existed: Answer { answer(.existed) }

  /// A field of the result of a task or a signal, which the step must declare.
  ///
  /// - Parameter field: The name of the field.
  public subscript(field: String) -> Answer { Answer(part: .result(step: name, field: field)) }

  private func answer(_ field: SagaValue.Field) -> Answer {
    Answer(part: .result(step: name, field: field.name))
  }
}

/// A string that can interpolate the results of earlier saga steps:
///
///     "left: \(reserve.sum)"
public struct SagaText: Hashable, Sendable, ExpressibleByStringInterpolation {
  /// Collects the parts of an interpolated string literal. The compiler calls these methods.
  public struct StringInterpolation: StringInterpolationProtocol {
    fileprivate var parts: [SagaTemplate.Part] = []

    /// Creates an empty interpolation.
    ///
    /// - Parameters:
    ///   - literalCapacity: The combined size of the literal segments. Ignored.
    ///   - interpolationCount: The number of interpolations. Ignored.
    public init(literalCapacity: Int, interpolationCount: Int) {}
    /// Appends literal text.
    ///
    /// - Parameter literal: The text, which is used unchanged.
    public mutating func appendLiteral(_ literal: String) {
      if !literal.isEmpty { parts.append(.text(literal)) }
    }
    /// Appends a placeholder that is filled in when the saga runs.
    ///
    /// - Parameter answer: A result of an earlier step.
    public mutating func appendInterpolation(_ answer: SagaStepReference.Answer) {
      parts.append(answer.part)
    }
    /// Appends the description of a value as literal text.
    ///
    /// - Parameter value: A value that is known when the saga is built.
    public mutating func appendInterpolation(_ value: some CustomStringConvertible) {
      appendLiteral("\(value)")
    }
  }

  let parts: [SagaTemplate.Part]

  /// Creates a text without placeholders.
  ///
  /// - Parameter text: The text, which is used unchanged.
  public init(_ text: String) { parts = text.isEmpty ? [] : [.text(text)] }
  /// Creates a text without placeholders from a string literal.
  ///
  /// - Parameter value: The literal, which is used unchanged.
  public init(stringLiteral value: String) { self.init(value) }
  /// Creates a text from an interpolated string literal.
  ///
  /// - Parameter stringInterpolation: The literal segments and placeholders.
  public init(stringInterpolation: StringInterpolation) { parts = stringInterpolation.parts }
}
