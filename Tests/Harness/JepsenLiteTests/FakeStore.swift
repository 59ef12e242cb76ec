import JepsenHistory
import KVBase

@testable import JepsenCluster

/// An in-memory store that is linearizable except for its planted fault.
final class FakeStore: Sendable {
  enum Fault: Sendable {
    /// A read sometimes returns the value from before the last change.
    case staleRead
    /// A replace is sometimes acknowledged without taking effect.
    case lostReplace
    /// An add sometimes takes effect twice.
    case doubleAdd
    /// An add sometimes returns the previous sum and adds nothing.
    case repeatedSum
    /// A replace ignores the version.
    case replaceAnyVersion
    /// A conditional delete ignores the version.
    case deleteAnyVersion
    /// A scan sometimes omits its first key.
    case shortScan
    /// A deleted key returns at the next change of another key.
    case resurrection
    /// A write is sometimes acknowledged without taking effect.
    case lostWrite
    /// A workflow sometimes stops halfway and reports that it completed.
    case halfWorkflow
    /// A repeated workflow takes effect again.
    case repeatedWorkflow
    /// A record that a compensated workflow created stays visible.
    case leakedRecord
    /// A workflow sometimes appends its text twice.
    case repeatedStep
    /// The first step of a compensated workflow sometimes remains.
    case remainingStep
    /// A pop sometimes returns a job without its last byte.
    case shortJob
  }

  private struct Record {
    var value: String?
    var version: UInt64
  }

  private struct State {
    var records: [String: Record] = [:]
    var before: [String: Record] = [:]
    var deleted: [String: Record] = [:]
    var version: UInt64 = 0
    var workflows: [String: WorkflowEnd] = [:]
    var queues: [String: ArraySlice<String>] = [:]
    var random = SeededRandom(seed: 11)
  }

  private let fault: Fault?
  /// The number of calls per thousand with an unknown outcome. Half of those take effect.
  private let unknownPerThousand: UInt64
  /// The length of every fourth pause.
  private let pauseMicroseconds: Int
  private let state = Locked(State())

  init(_ fault: Fault? = nil, unknownPerThousand: UInt64 = 0, pauseMicroseconds: Int = 50) {
    self.fault = fault
    self.pauseMicroseconds = pauseMicroseconds
    self.unknownPerThousand = unknownPerThousand
  }

  func perform(_ call: Call) async -> CallResult {
    await pause()
    let answer = state.withLock { state in
      if unknownPerThousand > 0, state.random.chance(unknownPerThousand, in: 1000) {
        if state.random.chance(1, in: 2) { _ = execute(call, &state) }
        return CallResult(.unknown("planned"))
      }
      return execute(call, &state)
    }
    await pause()
    return answer
  }

  private func pause() async {
    let yields = state.withLock { $0.random.below(4) }
    for _ in 0..<yields { await Task.yield() }
    if yields == 3 { try? await Task.sleep(for: .microseconds(pauseMicroseconds)) }
  }

  private func strikes(_ fault: Fault, _ state: inout State) -> Bool {
    self.fault == fault && state.random.chance(1, in: 20)
  }

  private func execute(_ call: Call, _ state: inout State) -> CallResult {
    switch call {
    case .read(let key, _):
      var found = state.records[key]
      if strikes(.staleRead, &state), let old = state.before[key] { found = old }
      var answer = CallResult(.done)
      answer.value = found?.value
      answer.version = found?.value == nil ? 0 : found?.version ?? 0
      return answer
    case .write(let key, let value):
      if strikes(.lostWrite, &state) { return CallResult(.done) }
      return set(key, value, &state)
    case .compareAndSet(let key, let expected, let new):
      guard state.records[key]?.value == expected else { return CallResult(.mismatch) }
      return set(key, new, &state)
    case .replace(let key, let seen, let new):
      let present = state.records[key].flatMap { $0.value == nil ? nil : $0.version } ?? 0
      guard present == seen.version || fault == .replaceAnyVersion else {
        return CallResult(.mismatch)
      }
      if strikes(.lostReplace, &state) {
        var answer = CallResult(.done)
        answer.version = state.version + 1
        return answer
      }
      return set(key, new, &state)
    case .delete(let key): return set(key, nil, &state)
    case .deleteVersion(let key, let version):
      guard state.records[key]?.version == version || fault == .deleteAnyVersion else {
        return CallResult(.mismatch)
      }
      return set(key, nil, &state)
    case .add(let key, let delta): return add(key, delta, &state)
    case .insert, .remove: return CallResult(.unsupported)
    case .scan(let prefix): return scan(prefix, &state)
    case .run(let workflow): return run(workflow, &state)
    case .push(let key, let value):
      if !strikes(.lostWrite, &state) { state.queues[key, default: []].append(value) }
      return CallResult(.done)
    case .pop(let key, _):
      var answer = CallResult(.done)
      answer.value = state.queues[key]?.popFirst()
      if strikes(.shortJob, &state) { answer.value?.removeLast() }
      return answer
    }
  }

  private func set(_ key: String, _ value: String?, _ state: inout State) -> CallResult {
    if fault == .resurrection, let back = state.deleted.first(where: { $0.key != key }) {
      state.records[back.key] = back.value
      state.deleted[back.key] = nil
    }
    state.version += 1
    if value == nil { state.deleted[key] = state.records[key] }
    state.before[key] = state.records[key] ?? Record(value: nil, version: 0)
    state.records[key] = Record(value: value, version: state.version)
    var answer = CallResult(.done)
    answer.version = state.version
    return answer
  }

  private func add(_ key: String, _ delta: Int64, _ state: inout State) -> CallResult {
    let sum = state.records[key]?.value.flatMap { Int64($0) } ?? 0
    var answer = CallResult(.done)
    if strikes(.repeatedSum, &state), sum > 0 {
      answer.sum = sum
      return answer
    }
    let factor: Int64 = strikes(.doubleAdd, &state) ? 2 : 1
    answer = set(key, "\(sum + factor * delta)", &state)
    answer.sum = sum + factor * delta
    return answer
  }

  private func run(_ workflow: Workflow, _ state: inout State) -> CallResult {
    var answer = CallResult(.done)
    if let end = state.workflows[workflow.id], fault != .repeatedWorkflow {
      answer.value = end.rawValue
      return answer
    }
    let isPossible = workflow.steps.allSatisfy { step in
      guard case .add(let delta) = step.change else { return true }
      return (state.records[step.key]?.value.flatMap { Int64($0) } ?? 0) + delta >= 0
    }
    let end = isPossible ? WorkflowEnd.completed : .undone
    let isPartial = strikes(isPossible ? .halfWorkflow : .remainingStep, &state)
    let done = isPartial ? 1 : isPossible ? workflow.steps.count : 0
    for step in workflow.steps.prefix(done) {
      switch step.change {
      case .add(let delta): _ = add(step.key, delta, &state)
      case .create(let text): _ = set(step.key, text, &state)
      case .append(let text):
        let suffix = strikes(.repeatedStep, &state) ? text + text : text
        _ = set(step.key, (state.records[step.key]?.value ?? "") + suffix, &state)
      }
    }
    if !isPossible, fault == .leakedRecord {
      for step in workflow.steps {
        if case .create(let text) = step.change { _ = set(step.key, text, &state) }
      }
    }
    state.workflows[workflow.id] = end
    answer.value = end.rawValue
    return answer
  }

  private func scan(_ prefix: String, _ state: inout State) -> CallResult {
    var answer = CallResult(.done)
    for key in state.records.keys.sorted() where key.hasPrefix(prefix) {
      guard let value = state.records[key]?.value else { continue }
      answer.entries.append(CallResult.Entry(key: key, value: value))
    }
    if strikes(.shortScan, &state), !answer.entries.isEmpty { answer.entries.removeFirst() }
    return answer
  }
}

struct FakeClient: SystemClient {
  let store: FakeStore

  func perform(_ call: Call, timeout: Duration) async -> CallResult { await store.perform(call) }
  func close() async {}
}
