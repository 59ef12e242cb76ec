/// Per-process session guarantees (Terry et al., "Session guarantees for weakly consistent
/// replicated data", 1994).
extension Guarantees {
  /// Checks that a process's reads of a key never go back in time. A read goes back if it reports a
  /// lower version (`index`) than an earlier read. It also goes back if its value is older than one
  /// read earlier, meaning that its write ended before the other value's write started.
  package func monotonicReads() -> Verdict {
    var findings = Findings()
    for key in keys where key.isAddOnly { examineGrowth(key, &findings) }
    for key in keys where key.isRegister {
      for own in byProcess(key.reads) {
        var seen = Seen()
        for read in own {
          if !seen.isEmpty { findings.examined += 1 }
          if let older = newerOperation(read, than: seen, key) {
            findings.violated(
              sessionWitness(
                key, read, after: older, "read an older value than it had read before"))
          }
          seen.note(read, history[read], start: key.firstStart(of: history[read].value))
        }
      }
    }
    return findings.verdict(
      "monotonic reads", method: "counting", what: "repeated reads",
      fault: "returned an older value than an earlier read by the same process")
  }

  /// Checks that a process's reads of a key reflect its own acknowledged writes, or newer writes.
  package func readYourWrites() -> Verdict {
    var findings = Findings()
    for key in keys where key.isAddOnly { examineOwnAdditions(key, &findings) }
    for key in keys where key.isRegister {
      for own in byProcess(key.operations) {
        var seen = Seen()
        for source in own {
          let operation = history[source]
          guard operation.outcome == .ok else { continue }
          switch operation.kind {
          case .write, .cas, .delete:
            seen.note(source, operation, start: operation.startNanoseconds)
          case .read where !seen.isEmpty:
            findings.examined += 1
            if let older = newerOperation(source, than: seen, key) {
              findings.violated(
                sessionWitness(key, source, after: older, "missed its own acknowledged write"))
            }
          default: break
          }
        }
      }
    }
    return findings.verdict(
      "read your writes", method: "counting", what: "reads after a write by the same process",
      fault: "missed that write")
  }

  /// Checks the monotonic-writes and writes-follow-reads guarantees, using only the versions
  /// (`index`) in the responses. A write's version must not be lower than any version of that key
  /// that the same process read or wrote earlier.
  package func writesInOrder() -> Verdict {
    var findings = Findings()
    for key in keys where key.isRegister {
      for own in byProcess(key.operations) {
        var highest: (index: UInt64, source: Int)?
        for source in own where history[source].outcome == .ok {
          guard let index = history[source].index else { continue }
          if history[source].kind != .read, let highest {
            findings.examined += 1
            if index < highest.index {
              findings.violated(
                sessionWitness(
                  key, source, after: highest.source,
                  "wrote a lower version than it had already seen"))
            }
          }
          if highest.map({ $0.index < index }) ?? true { highest = (index, source) }
        }
      }
    }
    return findings.verdict(
      "writes in session order", method: "counting", what: "writes with an index",
      fault: "were ordered before an earlier read or write by the same process")
  }

  /// The highest version (`index`) and the newest write that one process has seen for one key.
  private struct Seen {
    private(set) var index: (highest: UInt64, source: Int)?
    private(set) var write: (start: UInt64, source: Int)?

    var isEmpty: Bool { index == nil && write == nil }

    mutating func note(_ source: Int, _ operation: HistoryOperation, start: UInt64?) {
      if let given = operation.index, index.map({ $0.highest < given }) ?? true {
        index = (given, source)
      }
      if let start, write.map({ $0.start < start }) ?? true { write = (start, source) }
    }
  }

  /// Returns an earlier operation of the session that read or wrote a newer value than `read`
  /// returned, or `nil` if there is none.
  private func newerOperation(_ read: Int, than seen: Seen, _ key: KeyHistory) -> Int? {
    let operation = history[read]
    if let index = operation.index, let highest = seen.index, index < highest.highest {
      return highest.source
    }
    let end = operation.endNanoseconds ?? UInt64.max
    if let newest = seen.write, let shown = key.lastWrite(of: operation.value, by: end),
      shown.end < newest.start
    {
      return newest.source
    }
    return nil
  }

  /// Groups the history indexes in `sources` by process. Each group keeps the input order, which is
  /// by start time.
  func byProcess(_ sources: [Int]) -> [[Int]] {
    var own: [Int: [Int]] = [:]
    for source in sources { own[history[source].process, default: []].append(source) }
    return own.sorted { $0.key < $1.key }.map(\.value)
  }

  private func sessionWitness(
    _ key: KeyHistory, _ source: Int, after earlier: Int, _ why: String
  ) -> Witness {
    // Add the write of the older value and the write of the newer value to the witness, because
    // their times show which value is newer.
    let operation = history[source]
    let end = operation.endNanoseconds ?? UInt64.max
    let shown = key.lastWrite(of: operation.value, by: end)
    let newer =
      history[earlier].kind == .read
      ? key.lastWrite(
        of: history[earlier].value, by: history[earlier].endNanoseconds ?? UInt64.max) : nil
    return witness(key.key, [source, earlier, shown?.source ?? -1, newer?.source ?? -1]) { names in
      var sentences = [
        "process \(operation.process) ran \(names[source] ?? "") after"
          + " \(names[earlier] ?? ""): the process \(why)."
      ]
      if let index = operation.index, let before = history[earlier].index, index < before {
        sentences.append(
          "The version (field \"index\") went backward: the earlier operation returned \(before),"
            + " and the later one returned \(index).")
      } else if let shown {
        sentences.append(
          "The stale value comes from \(names[shown.source] ?? ""). The newer value was written"
            + " after that.")
      }
      return sentences
    }
  }
}
