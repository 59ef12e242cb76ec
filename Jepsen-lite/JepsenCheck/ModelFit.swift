internal import JepsenHistory

/// Determines the models that could have produced a history, from its operations and the types of
/// their values.
struct ModelFit {
  /// The models that the kinds of the operations suggest, in the order of `CheckModel`.
  let candidates: [CheckModel]
  private let history: [HistoryOperation]
  private let initial: HistoryValue?

  init(_ history: [HistoryOperation], initial: HistoryValue?) {
    self.history = history
    self.initial = initial
    var suggested = Set(Set(history.lazy.map(\.kind)).flatMap(CheckModel.suggested))
    if suggested.isEmpty {
      // There are only reads. A collection that nothing wrote is the initial state of a bank, a
      // list or a set.
      let values = history.lazy.filter { $0.outcome == .ok }.map(\.value)
      if !values.isEmpty, values.allSatisfy(Self.isBalances) {
        suggested = [.bank]
      } else if initial == nil, values.contains(where: { $0.map(Shape.init) == .list }) {
        suggested = [.register, .list, .set]
      } else {
        suggested = [.register]
      }
    }
    candidates = CheckModel.allCases.filter(suggested.contains)
  }

  var models: [CheckModel] {
    var models = candidates.filter(admits)
    if models == [.counter, .set], history.contains(where: { $0.result != nil }) {
      models = [.counter]
    }
    return models
  }

  func admits(_ model: CheckModel) -> Bool {
    firstUnsupported(by: model) == nil && !readsUnwrittenType(model)
  }

  /// Returns the index of the first operation that `model` does not have.
  func firstUnsupported(by model: CheckModel) -> Int? { history.firstIndex { !model.supports($0) } }

  /// Returns whether the registers of `model` return only collections of a type that nothing wrote.
  /// The reads then report something other than the last write, such as all writes.
  private func readsUnwrittenType(_ model: CheckModel) -> Bool {
    guard model == .register || model == .rwRegister else { return false }
    var read: Set<Shape> = []
    var written = Set(initial.map { [Shape($0)] } ?? [])
    for operation in history {
      if operation.kind == .cas, let value = operation.value { written.insert(Shape(value)) }
      for step in operation.registerSteps ?? [] {
        guard let shape = step.value.map(Shape.init) else { continue }
        if step.isWrite { written.insert(shape) }
        if !step.isWrite, operation.outcome == .ok { read.insert(shape) }
      }
      if read.contains(.scalar) || !read.isDisjoint(with: written) { return false }
    }
    return !read.isEmpty
  }

  private static func isBalances(_ value: HistoryValue?) -> Bool {
    guard case .map(let balances)? = value else { return false }
    return balances.allSatisfy { $0.value.integer != nil }
  }
}

private enum Shape {
  case scalar, list, map

  init(_ value: HistoryValue) {
    self =
      switch value {
      case .text, .integer: .scalar
      case .list: .list
      case .map: .map
      }
  }
}

extension CheckModel {
  /// The models that an operation of this kind suggests. Every model has reads.
  static func suggested(by kind: HistoryOperation.Kind) -> [CheckModel] {
    switch kind {
    case .read: []
    case .write, .cas, .delete, .push, .pop: [.register]
    case .add: [.counter, .set]
    case .append: [.list, .string]
    case .transfer: [.bank]
    case .scan: [.scan]
    case .generate: [.ids]
    case .acquire, .release: [.locks]
    case .txn: [.listAppend, .rwRegister]
    }
  }

  /// Returns whether the model has this kind of operation, with this type of value. An operation
  /// that neither changed nor observed anything fits every model.
  func supports(_ operation: HistoryOperation) -> Bool {
    let kind = operation.kind
    let value = operation.value
    if kind == .read, operation.outcome != .ok { return true }
    if case .refused = operation.outcome { return true }
    let shape = value.map(Shape.init)
    let readsList = kind == .read && (shape == nil || shape == .list)
    return switch self {
    case .register: kind == .read || kind == .write || kind == .cas || kind == .delete
    case .counter:
      kind == .add ? value?.integer != nil : kind == .read && (shape == nil || shape == .scalar)
    case .list: kind == .append || readsList
    case .set: kind == .add || readsList
    case .string:
      kind == .delete || kind == .read && value == nil
        || [.read, .write, .append].contains(kind) && value?.text != nil
    case .bank: [.read, .write, .transfer].contains(kind)
    case .scan: kind == .scan || Self.register.supports(operation)
    case .ids: kind == .generate || kind == .read
    case .locks: [.acquire, .release, .read, .write].contains(kind)
    case .listAppend: operation.microOperations != nil
    case .rwRegister: operation.registerSteps != nil
    }
  }
}
