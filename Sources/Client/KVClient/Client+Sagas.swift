internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVLoop
package import KVSaga
internal import KVWire

/// Workflows over several records.
extension Client {
  /// Where the clocks of this machine and of the nodes are apart.
  private static let startTries = 8

  /// Starts a saga, and returns when it is sure to be carried out to its end, whoever fails.
  ///
  /// - Parameters:
  ///   - definition: in JSON: see SAGAS.md.
  ///   - inputs: what its references stand for.
  ///   - id: to start a saga twice with one id starts it once: for good, where the id was an answer
  ///     of this method; else for as long as the saga is remembered. `nil`: a new one.
  /// - Returns: the id. Throws `invalidArgument` where the definition is wrong, and says where.
  @discardableResult
  public func startSaga(
    _ definition: String, inputs: [String: String] = [:], id: String? = nil,
    options: Options = Options()
  ) async throws(KVError) -> String {
    try await start(sagaPlan(definition, inputs: inputs, options: options), id, options)
  }

  /// Starts a saga that was put together in code. The parameters are those of a definition.
  @discardableResult
  public func startSaga(
    _ saga: SagaBuilder, id: String? = nil, options: Options = Options()
  ) async throws(KVError) -> String {
    try await start(plan(saga.definition, inputs: [:], options), id, options)
  }

  /// Starts a saga, and returns it when it has ended or needs a person. Where this fails as
  /// `unknown` the saga may go on: `startSaga` gives an id to ask for it.
  public func runSaga(
    _ saga: SagaBuilder, id: String? = nil, options: Options = Options()
  ) async throws(KVError) -> Saga {
    try await end(ofSaga: startSaga(saga, id: id, options: options), options)
  }

  /// The same with a definition in JSON.
  public func runSaga(
    _ definition: String, inputs: [String: String] = [:], id: String? = nil,
    options: Options = Options()
  ) async throws(KVError) -> Saga {
    let id = try await startSaga(definition, inputs: inputs, id: id, options: options)
    return try await end(ofSaga: id, options)
  }

  private func end(ofSaga id: String, _ options: Options) async throws(KVError) -> Saga {
    var last: Saga?
    do throws(KVError) {
      for try await saga in progress(ofSaga: id, options: options) { last = saga }
    } catch {
      throw KVError(.unknown, error.kind, "the saga '\(id)' has begun, and then: \(error.message)")
    }
    guard let last else {
      throw KVError(.unknown, .internal, "the saga '\(id)' has begun, and was never read")
    }
    return last
  }

  private func start(
    _ plan: SagaPlan, _ id: String?, _ options: Options
  ) async throws(KVError) -> String {
    var plan = plan
    if let id, let created = SagaName.createdMilliseconds(of: id) {
      plan.createdMilliseconds = created
      try await request(.start(plan), of: id, options)
      return id
    }
    var outcome = Outcome.sessionsEnded
    for _ in 0..<Self.startTries {
      let name = id ?? SagaName.make(plan.title, createdMilliseconds: plan.createdMilliseconds)
      outcome = await ask(.start(plan), of: name, options)
      switch outcome {
      case .applied(.written, _): return name
      // This machine's clock is ahead.
      case .applied(.sagaAhead(let milliseconds), _): plan.createdMilliseconds = milliseconds
      // It is behind, and the saga looks like an old one: whoever asks from the future is told the
      // time.
      case .applied(.sagaRefused(.expired), _): plan.createdMilliseconds = .max
      default: throw KVError(outcome)
      }
    }
    throw KVError(outcome)
  }

  /// What a definition becomes with these inputs.
  package func sagaPlan(
    _ definition: String, inputs: [String: String], options: Options
  ) async throws(KVError) -> SagaPlan {
    let read: SagaDefinition
    do throws(SagaProblem) {
      read = try SagaDefinition(parsing: Array(definition.utf8))
    } catch {
      throw KVError(.rejected, .invalidArgument, "\(error)")
    }
    return try await plan(read, inputs: inputs, options)
  }

  private func plan(
    _ definition: SagaDefinition, inputs: [String: String], _ options: Options
  ) async throws(KVError) -> SagaPlan {
    let keyspaces = try await map(options.core()).map.keyspaces
    do throws(SagaProblem) {
      return try definition.plan(
        inputs: inputs, createdMilliseconds: SystemClock.wallMilliseconds()
      ) { name in keyspaces.first { $0.name == name } }
    } catch {
      throw KVError(.rejected, .invalidArgument, "\(error)")
    }
  }

  /// The saga of that id; `nil`: there is none, or it is forgotten.
  public func saga(_ id: String, options: Options = Options()) async throws(KVError) -> Saga? {
    let outcome = await perform(.get(key: Bytes(id)), Self.core(options))
    guard case .record(let record, _) = outcome else { throw KVError(outcome) }
    return try record.map { (record) throws(KVError) in try Self.saga(record) }
  }

  private static func saga(_ record: Record) throws(KVError) -> Saga {
    do throws(WireError) {
      return Saga(try SagaRecord(decoding: record.value))
    } catch {
      throw KVError(.unknown, .internal, "the record of a saga can't be read: \(error)")
    }
  }

  /// Sagas that are remembered, by id: at most `limit` of those that `isIncluded` admits. What has
  /// ended is forgotten after 7 days, and where a partition has more than 10,000, the oldest first.
  public func sagas(
    limit: Int = 1000, options: Options = Options(),
    where isIncluded: (Saga) -> Bool = { _ in true }
  ) async throws(KVError) -> [Saga] {
    let core = Self.core(options)
    var query = ScanQuery()
    var sagas: [Saga] = []
    while true {
      let outcome = await perform(.scan(query), core)
      guard case .page(let page) = outcome else { throw KVError(outcome) }
      for scanned in page.records where sagas.count < limit {
        let saga = try Self.saga(scanned.record)
        if isIncluded(saga) { sagas.append(saga) }
      }
      guard let next = page.next, sagas.count < limit else { return sagas }
      query.token = next
    }
  }

  /// A person has removed what a stuck saga was refused for: tries it once more.
  public func retrySaga(_ id: String, options: Options = Options()) async throws(KVError) {
    try await request(.order(.retry), of: id, options)
  }

  /// Lets a stuck saga go on without the step, or without undoing it.
  public func skipSagaStep(_ id: String, options: Options = Options()) async throws(KVError) {
    try await request(.order(.skip), of: id, options)
  }

  /// Ends a stuck saga as it is: what it did stands.
  public func resolveSaga(_ id: String, options: Options = Options()) async throws(KVError) {
    try await request(.order(.resolve), of: id, options)
  }

  /// Gives a saga up: what it did is undone, unless its pivot is on its way and is done after all.
  /// Throws `aborted` where it is decided already how it ends.
  public func abortSaga(_ id: String, options: Options = Options()) async throws(KVError) {
    try await request(.order(.abort), of: id, options)
  }

  private func request(
    _ request: SagaRequest, of id: String, _ options: Options
  ) async throws(KVError) {
    try Self.check(await ask(request, of: id, options))
  }

  private func ask(
    _ request: SagaRequest, of id: String, _ options: Options
  ) async -> Outcome {
    await perform(.mutate(key: Bytes(id), .put(value: request.encoded)), Self.core(options))
  }

  private static func check(_ outcome: Outcome) throws(KVError) {
    guard case .applied(.written, _) = outcome else { throw KVError(outcome) }
  }

  /// Whatever keyspace the options name, sagas are in their own.
  private static func core(_ options: Options) -> CallOptions {
    var core = options.core()
    core.keyspace = KeyspaceDescriptor.sagas.name
    return core
  }
}

/// Ids of sagas that nobody has chosen: they have the time in them at which they were made. So a
/// home that has forgotten the saga can tell that it is an old one.
enum SagaName {
  private static let timeDigits = 8
  private static let digits = 16
  private static let sinceMilliseconds: UInt64 = 1_750_000_000_000

  /// The name, and then time, chance, and a digit that is right by chance in one of 36 others.
  static func make(_ title: String, createdMilliseconds: UInt64) -> String {
    let time = text(createdMilliseconds, digits: timeDigits)
    let chance = text(UInt64.random(in: 0...UInt64.max), digits: digits - timeDigits - 1)
    return "\(title.prefix(40))-\(time)\(chance)\(checkDigit(of: time + chance))"
  }

  /// `nil`: somebody has chosen the id.
  static func createdMilliseconds(of id: String) -> UInt64? {
    let last = String(id.split(separator: "-", omittingEmptySubsequences: false).last ?? "")
    guard last.utf8.count == digits, last.last == checkDigit(of: String(last.dropLast())),
      let time = UInt64(last.prefix(timeDigits), radix: 36), time >= sinceMilliseconds
    else { return nil }
    return time
  }

  /// The last digits, to the base of 36.
  private static func text(_ number: UInt64, digits: Int) -> String {
    let text = String(number, radix: 36)
    return String(repeating: "0", count: max(0, digits - text.count)) + text.suffix(digits)
  }

  private static func checkDigit(of text: String) -> Character {
    let sum = text.utf8.reduce(UInt64(7)) { $0 &* 31 &+ UInt64($1) }
    return Character(String(sum % 36, radix: 36))
  }
}
