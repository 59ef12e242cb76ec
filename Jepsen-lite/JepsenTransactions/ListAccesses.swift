internal import JepsenHistory

/// The appends and the completed reads of one list. Transactions are history indexes.
struct ListAccesses {
  struct Append {
    var transaction: Int
    var element: HistoryValue
    /// The index in `appends` of the transaction's previous append to this list.
    var previous: Int?
    /// Whether this is the transaction's last append to this list.
    var isFinal = true
  }

  struct Read {
    var transaction: Int
    var elements: [HistoryValue]
    /// The length of the list before the transaction's own appends.
    var externalCount: Int
  }

  let key: String
  var appends: [Append] = []
  var reads: [Read] = []
  /// The index in `appends` of each element.
  var appendIndexes: [HistoryValue: Int] = [:]
}

/// Splits transactions by list, and checks each read against the earlier steps of its transaction.
struct AccessCollector {
  /// The history does not fit the model.
  struct Problem: Error { var text: String }

  /// The effects and observations of the current transaction on one list.
  private struct Local {
    var transaction = -1
    var appended: [HistoryValue] = []
    var external: ArraySlice<HistoryValue>?
  }

  private(set) var lists: [ListAccesses] = []
  private(set) var anomalies = Anomalies()
  private var locals: [Local] = []
  /// The keys are `HistoryValue`s, because those compare by bytes.
  private var numbers: [HistoryValue: Int] = [:]
  private let history: [HistoryOperation]
  private let level: Isolation

  init(_ history: [HistoryOperation], _ level: Isolation = .strictSerializable) throws(Problem) {
    self.history = history
    self.level = level
    for (transaction, operation) in history.enumerated() {
      guard let steps = operation.microOperations else {
        throw Problem(
          text: "The list-append model supports only appends and reads of lists, but process"
            + " \(operation.process) ran \(operation.summary).")
      }
      for step in steps {
        let list = number(of: step.key)
        if locals[list].transaction != transaction {
          locals[list] = Local(transaction: transaction)
        }
        switch step {
        case .append(_, let element): try append(element, to: list, transaction)
        case .read(_, let elements):
          if operation.outcome == .ok { read(elements ?? [], from: list, transaction) }
        }
      }
    }
    if level == .readUncommitted { for list in lists.indices { removeDirtyElements(list) } }
  }

  /// Leaves only the elements of acknowledged transactions in the reads. At `read-uncommitted`, the
  /// others may vanish again, and reading one does not prove that it committed.
  private mutating func removeDirtyElements(_ number: Int) {
    let list = lists[number]
    for (index, read) in list.reads.enumerated() {
      var dirty: Set<HistoryValue> = []
      for element in read.elements {
        guard let append = list.appendIndexes[element],
          history[list.appends[append].transaction].outcome != .ok, !dirty.insert(element).inserted
        else { continue }
        anomalies.add(
          .duplicate, key: list.key, [read.transaction],
          "T1 read element \(element.summary) from key \(list.key.displayed) twice in one list.")
      }
      lists[number].reads[index].elements.removeAll(where: dirty.contains)
      lists[number].reads[index].externalCount -= read.elements.prefix(read.externalCount)
        .count(where: dirty.contains)
    }
  }

  private mutating func number(of key: String) -> Int {
    if let known = numbers[.text(key)] { return known }
    numbers[.text(key)] = lists.count
    lists.append(ListAccesses(key: key))
    locals.append(Local())
    return lists.count - 1
  }

  private mutating func append(
    _ element: HistoryValue, to list: Int, _ transaction: Int
  ) throws(Problem) {
    let index = lists[list].appends.count
    let previous = locals[list].appended.isEmpty ? nil : index - 1
    if let previous { lists[list].appends[previous].isFinal = false }
    lists[list].appends.append(
      .init(transaction: transaction, element: element, previous: previous))
    locals[list].appended.append(element)
    if !level.hasStableReads { findFutureRead(of: element, in: list, transaction) }
    // A client may retry the elements of an aborted transaction, unless reads may see them.
    let isDirty = level == .readUncommitted
    if let other = lists[list].appendIndexes[element],
      isDirty || history[lists[list].appends[other].transaction].mayHaveHappened
    {
      guard isDirty || history[transaction].mayHaveHappened else { return }
      throw Problem(
        text: "Element \(element.summary) was appended to key \(lists[list].key.displayed) twice."
          + " The list-append model requires the elements of each key to be unique.")
    }
    lists[list].appendIndexes[element] = index
  }

  /// With stable reads, `DependencyGraph` reports such a read as `internal`.
  private mutating func findFutureRead(of element: HistoryValue, in list: Int, _ transaction: Int) {
    let earlier = lists[list].reads.reversed().prefix { $0.transaction == transaction }
    guard earlier.contains(where: { $0.elements.contains(element) }) else { return }
    let key = lists[list].key
    anomalies.add(
      .futureRead, key: key, [transaction],
      "T1 read element \(element.summary) from key \(key.displayed) before it appended it.")
  }

  private mutating func read(_ elements: [HistoryValue], from list: Int, _ transaction: Int) {
    let key = lists[list].key
    let own = locals[list].appended
    guard level.hasStableReads else {
      let count = elements.count - elements.reversed().prefix(while: own.contains).count
      return lists[list].reads.append(
        .init(transaction: transaction, elements: elements, externalCount: count))
    }
    let external = elements.dropLast(own.count)
    var found: String { "T1 read \(elements.summary) from key \(key.displayed)" }
    if !elements.suffix(own.count).elementsEqual(own) {
      anomalies.add(
        .inconsistent, key: key, [transaction],
        "\(found), which does not end with its own appends, \(own.summary).")
    } else if let earlier = locals[list].external, earlier != external {
      anomalies.add(
        .inconsistent, key: key, [transaction],
        "\(found), but its earlier steps imply \((Array(earlier) + own).summary).")
    } else {
      locals[list].external = external
      lists[list].reads.append(
        .init(transaction: transaction, elements: elements, externalCount: external.count))
    }
  }
}

extension [HistoryValue] {
  var summary: String { HistoryValue.list(self).summary }
}
