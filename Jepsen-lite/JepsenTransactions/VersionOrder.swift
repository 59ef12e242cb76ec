internal import JepsenHistory

/// The order of the appends to one list, as far as the reads reveal it.
///
/// Every read must be a prefix of the longest read. An append that took effect and is missing from
/// the longest read is *unobserved*. It follows all observed appends.
struct VersionOrder {
  let list: ListAccesses
  /// The indexes in `list.appends` of the elements of the longest read.
  private(set) var observed: [Int] = []
  /// For each length, a transaction with the shortest read of at least that length.
  private(set) var observers: [Int] = []
  private var isObserved: [Bool]

  /// Returns `nil`, and reports the reason, if the reads do not define an order.
  init?(_ list: ListAccesses, _ history: [HistoryOperation], _ anomalies: inout Anomalies) {
    self.list = list
    isObserved = Array(repeating: false, count: list.appends.count)
    guard let longest = list.reads.max(by: { $0.elements.count < $1.elements.count }) else {
      return
    }
    let appends = Self.appends(in: longest, list, history, &anomalies)
    if let other = list.reads.first(where: { !longest.elements.starts(with: $0.elements) }) {
      _ = Self.appends(in: other, list, history, &anomalies)
      Self.reportIncompatible(other, longest, list.key, &anomalies)
      return nil
    }
    guard let appends else { return nil }
    observed = appends
    observers = Array(repeating: -1, count: appends.count + 1)
    for read in list.reads.reversed() { observers[read.elements.count] = read.transaction }
    for length in appends.indices.reversed() where observers[length] < 0 {
      observers[length] = observers[length + 1]
    }
    for (position, index) in appends.enumerated() {
      let append = list.appends[index]
      if let previous = append.previous, !isObserved[previous] {
        let reader = observers[position + 1]
        anomalies.add(
          .misorderedAppends, key: list.key, [append.transaction, reader],
          "T1 appended \(list.appends[previous].element.summary) and then"
            + " \(append.element.summary) to key \(list.key.displayed), but"
            + " \(reader == append.transaction ? "T1" : "T2") read the second element without the"
            + " first before it.")
        return nil
      }
      isObserved[index] = true
    }
  }

  /// The observed append at `position` in the list.
  subscript(position: Int) -> ListAccesses.Append { list.appends[observed[position]] }

  /// The first unobserved append of each committed transaction.
  func unobserved(_ isCommitted: [Bool]) -> [ListAccesses.Append] {
    list.appends.indices.compactMap { index in
      let append = list.appends[index]
      let isFirst = !isObserved[index] && append.previous.map { isObserved[$0] } ?? true
      return isFirst && isCommitted[append.transaction] ? append : nil
    }
  }

  /// Finds the append of each element of `read`. Returns `nil` if an element has no valid append.
  private static func appends(
    in read: ListAccesses.Read, _ list: ListAccesses, _ history: [HistoryOperation],
    _ anomalies: inout Anomalies
  ) -> [Int]? {
    var indexes: [Int] = []
    var isSeen = Array(repeating: false, count: list.appends.count)
    for element in read.elements {
      var found: String { "T1 read element \(element.summary) from key \(list.key.displayed)" }
      guard let index = list.appendIndexes[element] else {
        anomalies.add(
          .garbage, key: list.key, [read.transaction], "\(found), but no transaction appended it.")
        continue
      }
      let writer = list.appends[index].transaction
      if isSeen[index] {
        anomalies.add(
          .duplicate, key: list.key, [read.transaction],
          "\(found) twice in one list, but it was appended only once.")
      } else if !history[writer].mayHaveHappened {
        anomalies.add(
          .abortedRead, key: list.key, [read.transaction, writer],
          "\(found). T2 appended that element, but T2 was aborted.")
      } else {
        indexes.append(index)
      }
      isSeen[index] = true
    }
    return indexes.count == read.elements.count ? indexes : nil
  }

  private static func reportIncompatible(
    _ one: ListAccesses.Read, _ other: ListAccesses.Read, _ key: String,
    _ anomalies: inout Anomalies
  ) {
    let common = zip(one.elements, other.elements).prefix { $0 == $1 }.count
    anomalies.add(
      .incompatibleOrder, key: key, [one.transaction, other.transaction],
      "At position \(common + 1) of key \(key.displayed), T1 read \(one.elements[common].summary)"
        + " and T2 read \(other.elements[common].summary). A list only grows, so one read must be"
        + " a prefix of the other.")
  }
}
