internal import JepsenHistory
internal import JepsenTransactions
internal import KVCommandLine

/// Decides a history without `--model`. It checks every model that fits, and refuses the history if
/// there is none or if their verdicts differ.
struct ModelSelection {
  typealias Result = (model: CheckModel, verdict: Verdict)

  let recorded: RecordedHistory
  let decision: CheckDecision

  private var history: [HistoryOperation] { recorded.operations }

  /// Returns `nil` as the model if the history is refused.
  func decide() throws(UsageError) -> (model: CheckModel?, verdict: Verdict) {
    let fit = try fit(history)
    let own = try results(history, models(fit, history))
    var choices = own.map { (flags: "--model=\($0.model.rawValue)", status: $0.verdict.status) }
    let keyed = recorded.independentOperations
    if !keyed.isEmpty {
      // `--initial` may suit only the other reading.
      let others = (try? results(keyed, models(try self.fit(keyed), keyed))) ?? []
      choices += others.map { ("--independent --model=\($0.model.rawValue)", $0.verdict.status) }
    }
    // A model that cannot interpret the history, or finds no observation in it, has no opinion.
    choices.removeAll { $0.status == .invalid }
    let first = own.first { $0.verdict.status != .invalid } ?? own.first
    guard choices.allSatisfy({ $0.status == first?.verdict.status }) else {
      let list = choices.map { "\($0.flags) (\($0.status.rawValue))" }.joined(separator: ", ")
      return refusal(
        "The verdict depends on the model, which the operations do not determine. Pass the flags"
          + " that describe the workload: \(list).")
    }
    guard let first else {
      if let found = violationInPart() { return (found.model, found.verdict) }
      return refusal(explainMisfit(fit))
    }
    if first.model == .register, first.verdict.status == .violated, recorded.hasReadArguments {
      return refusal(
        "No model fits the history. Its reads are invoked with a collection, but a read of a"
          + " register takes no argument. To ignore the arguments, pass --model=register.")
    }
    return (first.model, first.verdict)
  }

  private func fit(_ history: [HistoryOperation]) throws(UsageError) -> ModelFit {
    ModelFit(history, initial: try decision.initial(history, .register))
  }

  private func models(_ fit: ModelFit, _ history: [HistoryOperation]) -> [CheckModel] {
    if decision.arguments.isolation != .strictSerializable {
      // A plain operation is a transaction with one step.
      let transactional = [CheckModel.listAppend, .rwRegister].filter(fit.admits)
      if !transactional.isEmpty { return transactional }
    }
    let models = fit.models
    // Porcupine's strings start as "". Otherwise a string without appends acts as a register.
    let empty = history.lazy.filter { $0.value == "" }
    if models == [.register], recorded.hasEvents, !empty.isEmpty,
      empty.allSatisfy({ $0.kind == .read }), fit.admits(.string)
    {
      return [.register, .string]
    }
    return models
  }

  /// Skips the models that do not accept `--initial`, unless none does.
  private func results(
    _ history: [HistoryOperation], _ models: [CheckModel]
  ) throws(UsageError) -> [Result] {
    var results: [Result] = []
    var problem: UsageError?
    for model in models {
      do {
        results.append((model, try decision.verdict(history, model)))
      } catch {
        problem = problem ?? error
      }
    }
    if results.isEmpty, let problem { throw problem }
    return results
  }

  /// Checks the keys that belong to the first workload of a mixed history. Keys are independent, so
  /// a violation among these is one of the whole history.
  private func violationInPart() -> Result? {
    let suggestions = history.lazy.map { CheckModel.suggested(by: $0.kind) }
    let leading = suggestions.first { !$0.isEmpty && $0 != [.register] } ?? [.register]
    guard !history.contains(where: { $0.kind == .txn }) else { return nil }
    let fits = Dictionary(grouping: history, by: \.key).mapValues { try? fit($0).models }
    for model in leading {
      let spansKeys = model == .ids || model == .scan
      let part = history.filter { spansKeys ? model.supports($0) : fits[$0.key] == [model] }
      if let verdict = try? decision.verdict(part, model), verdict.status == .violated {
        return (model, verdict)
      }
    }
    return nil
  }

  private func explainMisfit(_ fit: ModelFit) -> String {
    var sentences = ["No model fits the history."]
    var advice =
      "Correct these operations, or check each workload in a file of its own, whose model --model"
      + " can name."
    for model in fit.candidates {
      if let index = fit.firstUnsupported(by: model) {
        sentences.append(
          "The \(model.rawValue) model has no operation like \"\(history[index].summary)\""
            + " (line \(recorded.positions[index].first.line)).")
      } else {
        sentences.append(
          "The \(model.rawValue) model returns what was written, but the reads return collections"
            + " of a type that no operation wrote.")
        advice = "To count that as a violation, pass --model=\(model.rawValue)."
      }
    }
    return (sentences + [advice]).joined(separator: " ")
  }

  private func refusal(_ text: String) -> (model: CheckModel?, verdict: Verdict) {
    (nil, Verdict("choice of a model", .invalid, method: "reading the history", text: text))
  }
}
