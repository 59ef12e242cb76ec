/// Finds acknowledged writes that were lost, and pairs each with the write it raced with.
extension Guarantees {
  /// The reason why an acknowledged addition to a set was lost.
  ///
  /// An addition reads the set and writes it back. If these reads and writes are linearizable, only
  /// a surviving addition that read before a write and wrote after it can erase that write. Every
  /// loss is then a race, and any other loss shows that a node lacked an acknowledged write.
  package enum LossCause: Sendable, CaseIterable {
    /// There was no race, and a fault was active before the next surviving addition ended.
    case fault
    /// There was neither a race nor a fault.
    case lag
    /// The addition overlapped a surviving addition to its set.
    case race
  }

  package struct LostWrite: Hashable, Sendable {
    package var write: HistoryOperation
    /// Another write to the same key that was not lost, if one is known. For a set, this is the
    /// acknowledged, surviving add closest in time. Its client presumably had not seen the lost
    /// element and overwrote it.
    package var survivor: HistoryOperation?
    /// Whether a set addition overlapped a surviving addition to its set.
    package var isRace = false
    /// The earliest end of a surviving addition that started later, if there is one.
    package var overwrittenNanoseconds: UInt64?

    package init(write: HistoryOperation, survivor: HistoryOperation?) {
      self.write = write
      self.survivor = survivor
    }

    package func cause(among faults: [FaultRecord]) -> LossCause {
      guard !isRace else { return .race }
      let hasFault = faults.contains {
        $0.tookEffect && write.startNanoseconds < $0.endNanoseconds
          && $0.startNanoseconds <= (overwrittenNanoseconds ?? .max)
      }
      return hasFault ? .fault : .lag
    }

    /// The lost write and the surviving write as one line of JSON.
    package var jsonLine: String {
      "{\"lost\":\(write.jsonLine),\"kept\":\(survivor?.jsonLine ?? "null")}"
    }
  }

  /// Counts how many of the additions acknowledged before the final reads were lost.
  package struct AdditionCounts: Hashable, Sendable {
    package var acknowledged = 0
    package var lost: [LostWrite] = []
    /// Number of sets whose final read is empty despite acknowledged additions. A race between
    /// additions cannot explain that, because the winning addition would remain.
    package var emptied = 0
    /// Number of sets that have acknowledged additions but no final read.
    package var unread = 0

    package init() {}
  }

  /// Finds lost set additions by looking up every acknowledged element in the final read of its
  /// set. The final read is the last read that started at or after `finalFrom`.
  package func additions(finalFrom: UInt64) -> AdditionCounts {
    var counts = AdditionCounts()
    for key in keys where key.isSet(history) {
      guard let (elements, read) = lastElements(of: key, finalFrom) else {
        counts.unread += key.additions.contains { history[$0].outcome == .ok } ? 1 : 0
        continue
      }
      let done = key.additions.map { history[$0] }.filter {
        $0.isAcknowledged(before: history[read].startNanoseconds)
      }
      counts.acknowledged += done.count
      if elements.isEmpty, !done.isEmpty { counts.emptied += 1 }
      let kept = done.filter { $0.value.map(elements.contains) ?? true }
      guard kept.count < done.count else { continue }
      let survivors = survivingAdditions(of: key, in: elements)
      for lost in done where !(lost.value.map(elements.contains) ?? true) {
        var found = LostWrite(write: lost, survivor: kept.min { gap($0, lost) < gap($1, lost) })
        found.isRace = survivors.contains { gap($0, lost) == 0 }
        found.overwrittenNanoseconds =
          survivors.filter { $0.startNanoseconds > lost.startNanoseconds }
          .compactMap(\.endNanoseconds).min()
        counts.lost.append(found)
      }
    }
    return counts
  }

  /// Returns the additions of `elements`. One with an unknown outcome ends with the first read that
  /// returned its element, because it would otherwise overlap all later additions.
  private func survivingAdditions(
    of key: KeyHistory, in elements: Set<HistoryValue>
  ) -> [HistoryOperation] {
    key.additions.compactMap { source in
      var addition = history[source]
      guard let element = addition.value, elements.contains(element) else { return nil }
      if addition.outcome == .unknown {
        addition.endNanoseconds =
          key.reads.filter { history[$0].value?.elements?.contains(element) ?? false }
          .compactMap { history[$0].endNanoseconds }.min()
      }
      return addition
    }
  }

  /// Finds the registers whose final read returned the value of a write that a later acknowledged
  /// write should have replaced. Returns one lost write per register: the last to start among those
  /// acknowledged before the final read. The `survivor` is the write whose value was read.
  package func lostWrites(finalFrom: UInt64) -> [LostWrite] {
    var lost: [LostWrite] = []
    for key in keys where key.isRegister {
      let before = AcknowledgedBefore(key.acknowledged)
      let final = key.reads.last { history[$0].startNanoseconds >= finalFrom }
      guard let final, let end = history[final].endNanoseconds,
        let kept = key.lastWrite(of: history[final].value, by: end),
        let newest = before.newest(before: history[final].startNanoseconds),
        newest.start > kept.end
      else { continue }
      lost.append(
        LostWrite(
          write: history[newest.source],
          survivor: kept.source >= 0 ? history[kept.source] : nil))
    }
    return lost
  }

  private func lastElements(
    of key: KeyHistory, _ finalFrom: UInt64
  ) -> (elements: Set<HistoryValue>, read: Int)? {
    let final = key.reads.last { history[$0].startNanoseconds >= finalFrom }
    guard let final else { return nil }
    return (Set(history[final].value?.elements ?? []), final)
  }

  /// Returns the nanoseconds between two operations, or 0 if they were concurrent.
  private func gap(_ one: HistoryOperation, _ other: HistoryOperation) -> UInt64 {
    let began = max(one.startNanoseconds, other.startNanoseconds)
    let ended = min(one.endNanoseconds ?? .max, other.endNanoseconds ?? .max)
    return began > ended ? began - ended : 0
  }

  /// Measures how stale each read of a set was, by counting the elements that the read missed. An
  /// element counts if it was acknowledged before the read started. The final reads, which start at
  /// or after `finalFrom`, are not measured.
  ///
  /// - Parameter survivorsOnly: Counts only the elements of the final set. A keyspace then looks
  ///   fresher the more updates it loses.
  /// - Parameter ignoresRaces: Leaves out the additions that overlapped another one. If the last
  ///   write wins, even a linearizable read can miss those.
  package func setStaleness(
    finalFrom: UInt64, survivorsOnly: Bool = false, ignoresRaces: Bool = false
  ) -> Staleness {
    var result = Staleness(versions: [], times: [], unwritten: 0)
    for key in keys where key.isSet(history) {
      let added = key.additions.map { history[$0] }
      var expected = added
      if survivorsOnly {
        guard let (elements, _) = lastElements(of: key, finalFrom) else { continue }
        expected = added.filter { $0.value.map(elements.contains) ?? false }
      }
      if ignoresRaces {
        let seen = Set(key.reads.flatMap { history[$0].value?.elements ?? [] })
        let rivals: [HistoryOperation] =
          added.filter { $0.outcome == .ok }
          + survivingAdditions(of: key, in: seen).filter { $0.outcome == .unknown }
        expected.removeAll { one in rivals.contains { $0.value != one.value && gap($0, one) == 0 } }
      }
      for read in key.reads where history[read].startNanoseconds < finalFrom {
        let start = history[read].startNanoseconds
        let shown = Set(history[read].value?.elements ?? [])
        let end = history[read].endNanoseconds ?? .max
        let started = Set(added.lazy.filter { $0.startNanoseconds <= end }.compactMap(\.value))
        if !shown.isSubset(of: started) { result.unwritten += 1 }
        let missing = expected.filter { addition in
          addition.isAcknowledged(before: start) && !(addition.value.map(shown.contains) ?? true)
        }
        result.versions.append(missing.count)
        let first = missing.compactMap(\.endNanoseconds).min()
        result.times.append(first.map { start - $0 } ?? 0)
      }
    }
    result.versions.sort()
    result.times.sort()
    return result
  }
}

extension KeyHistory {
  /// Returns whether the key is only ever added to and is not a counter.
  fileprivate func isSet(_ history: [HistoryOperation]) -> Bool {
    isAddOnly && !additions.contains { history[$0].isNumberAdded }
  }
}
