internal import JepsenHistory
internal import KVText

/// Renders a run as plain text. Paragraphs are wrapped at 80 columns.
struct TextReport {
  static let columns = 80
  private let run: RunRecord
  private let network: NetworkView

  init(_ run: RunRecord, _ network: NetworkView) {
    self.run = run
    self.network = network
  }

  var opening: String {
    Opening(run, SideService(run, network)).text
      + (FloodReport(run).map { Self.wrapped($0.text, by: 2) } ?? "")
      + HintReport.all(of: run).map { Self.wrapped($0.text, by: 2) }.joined()
  }

  var text: String {
    let analysis = RunAnalysis(run)
    let total = analysis.total
    var out = opening + "\n"
    out += "\(run.workload) under \(run.nemeses.joined(separator: ", ")): ".escaped
    out += run.status.rawValue.uppercased() + "\n"
    out += Self.wrapped(
      "\(run.system), \(run.nodes) nodes, replication factor \(run.replication), "
        + "\(run.clients) clients, seed \(run.seed)", by: 2)
    out += Self.wrapped(
      "\(Numbers.grouped(total.ok)) operations completed in "
        + "\(Numbers.decimal(analysis.seconds, 0)) s (\(Numbers.decimal(analysis.rate, 0))/s), "
        + "\(Numbers.grouped(total.unknown)) with unknown outcome, "
        + "\(Numbers.grouped(total.refused)) refused; "
        + "median latency \(Numbers.duration(total.median)), p99 \(Numbers.duration(total.p99))",
      by: 2)
    for verdict in run.verdicts {
      let heading = "\(verdict.statusLabel.uppercased()): \(verdict.title) (\(verdict.method))"
      out += "\n\(heading.escaped)\n"
      out += Self.wrapped(verdict.text, by: 2)
      guard let witness = verdict.witness else { continue }
      out += witness.spansKeys ? "  Witness:\n" : "  Witness for key \(witness.key.escaped):\n"
      for line in CyclePicture.lines(witness, columns: 77) { out += "   \(line)\n" }
      if witness.spansKeys {
        for (row, operation) in witness.operations.enumerated().dropFirst(witness.cycle.count) {
          out += Self.wrapped("T\(row + 1): p\(operation.process) \(operation.summary)", by: 4)
        }
      }
      for (number, sentence) in witness.explanation.enumerated() {
        out += Self.wrapped("\(number + 1). \(sentence)", by: 4)
      }
    }
    out += faults(analysis)
    return out + "\nTo reproduce:\n" + Self.command(run.command)
  }

  /// Wraps a command line, with backslashes so that a shell reads it as one command.
  static func command(_ text: String) -> String {
    var words = [""]
    var quote: Character?
    var isEscaped = false
    for character in text.escaped {
      // A line break inside quotes would change the argument.
      if character == " ", quote == nil, !isEscaped {
        words.append("")
        continue
      }
      words[words.count - 1].append(character)
      if !isEscaped, character == quote {
        quote = nil
      } else if !isEscaped, quote == nil, character == "\"" || character == "'" {
        quote = character
      }
      isEscaped = !isEscaped && character == "\\" && quote != "'"
    }
    let lines = lines(words.filter { !$0.isEmpty }, by: 4, columns: columns - 2)
    return String(lines.joined(separator: " \\\n").dropFirst(2)) + "\n"
  }

  private func faults(_ analysis: RunAnalysis) -> String {
    guard !run.faults.isEmpty else { return "\nNo faults were injected.\n" }
    var out = "\nFaults: \(run.faults.count { $0.tookEffect }) of \(run.faults.count) took effect\n"
    for (fault, effect) in zip(run.faults, analysis.effects) {
      out +=
        "  \(Numbers.seconds(fault.startNanoseconds))–\(Numbers.seconds(fault.endNanoseconds))"
        + "  \(fault.nemesis.escaped)\(fault.tookEffect ? "" : " (HAD NO EFFECT)")\n"
      out += Self.wrapped(fault.summary, by: 6)
      if !fault.reason.isEmpty { out += Self.wrapped("target selection: \(fault.reason)", by: 6) }
      out += Self.wrapped("evidence: \(fault.proof)", by: 6)
      out += Self.wrapped(
        "availability \(effect.availability.map(Numbers.percent) ?? "–"), longest gap "
          + "\(Numbers.duration(effect.longestGapNanoseconds)), recovery "
          + (effect.recoveryNanoseconds.map {
            $0 < 100_000_000 ? "immediate" : "after \(Numbers.seconds($0))"
          } ?? "not observed"), by: 6)
    }
    return out
  }

  /// Returns `text` as an indented paragraph. Control characters, including line feeds, are
  /// escaped, because the text may quote keys and values.
  static func wrapped(_ text: String, by indent: Int) -> String {
    let words = text.escaped.split(separator: " ").map(String.init)
    return lines(words, by: indent, columns: columns).joined(separator: "\n") + "\n"
  }

  private static func lines(_ words: [String], by indent: Int, columns: Int) -> [String] {
    let margin = String(repeating: " ", count: indent)
    var lines: [String] = []
    for word in words {
      if let last = lines.last, last.count + 1 + word.count <= columns {
        lines[lines.count - 1] += " " + word
      } else {
        lines.append(margin + word)
      }
    }
    return lines
  }
}
