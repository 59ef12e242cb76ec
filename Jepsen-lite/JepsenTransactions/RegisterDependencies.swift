internal import JepsenHistory

/// Infers the dependencies among transactions on registers. A read does not reveal the order of the
/// earlier writes, so these are only some of the constraints that a serial order must satisfy.
struct RegisterDependencies: DependencyReasons {
  typealias Edge = DependencyGraph.Edge

  /// The use of real time to order the versions of a key. Each level includes the previous one.
  enum Inference: CaseIterable {
    case none
    /// A version precedes another if its writer or a reader ended before the other's writer
    /// started.
    case writers
    /// The same holds if a reader of the other version started later.
    case readers
  }

  /// Why an edge exists. `Edge.order` is an index into `reasons`.
  private struct Reason {
    /// The version that was read or overwritten.
    var version: Int
    /// Transactions that accessed this version and the later one, if real time orders the two.
    var accesses: (ended: Int, started: Int)?
  }

  private typealias Access = (time: UInt64, transaction: Int)

  private let history: [HistoryOperation]
  private let table: RegisterVersions
  private var reasons: [Reason]
  private var edges: [Edge] = []
  private var junctions = 0
  private(set) var anomalies: Anomalies

  init(_ history: [HistoryOperation], _ table: RegisterVersions, _ inference: Inference) {
    self.history = history
    self.table = table
    anomalies = table.anomalies
    reasons = table.versions.indices.map { Reason(version: $0) }
    for register in table.registers {
      addInitial(register)
      for version in register.installed { addReads(of: version) }
      if inference != .none { addRealTime(register, usesReaders: false) }
      if inference == .readers { addRealTime(register, usesReaders: true) }
    }
  }

  var graph: DependencyGraph {
    DependencyGraph(
      history, isCommitted: table.isCommitted, junctions: junctions, edges: edges, table.level)
  }

  private mutating func add(
    _ source: Int, _ target: Int, _ kind: DependencyGraph.Kinds, _ reason: Int
  ) {
    if source != target {
      edges.append(Edge(source: source, target: target, kind: kind, order: reason))
    }
  }

  /// Orders the writer and the readers of a version before the writer of a later one.
  private mutating func addOverwrite(by writer: Int, _ reason: Int) {
    let version = table.versions[reasons[reason].version]
    if let earlier = version.writer { add(earlier, writer, .writeWrite, reason) }
    for reader in version.readers { add(reader, writer, .readWrite, reason) }
  }

  /// Returns the transaction that read `version` and then overwrote it. There can be only one.
  private mutating func updater(of version: Int) -> Int? {
    let number = table.versions[version].key
    let value = table.versions[version].value
    let updaters = table.versions[version].readers.filter {
      table.version(of: number, by: $0) != nil
    }
    if updaters.count > 1 {
      let key = table.registers[number].key
      anomalies.add(
        .lostUpdate, key: key, Array(updaters.prefix(2)),
        cycle: Array(repeating: "rw on \(key.displayed)", count: 2),
        "T1 and T2 both read \(value?.summary ?? "nil") from key \(key.displayed) and overwrote it."
          + " Neither saw the other's write, so each must precede the other.")
    }
    return updaters.count == 1 ? updaters[0] : nil
  }

  /// Orders the readers of the initial version before every writer.
  private mutating func addInitial(_ register: RegisterVersions.Register) {
    let initial = table.versions[register.initial]
    guard !initial.readers.isEmpty else { return }
    let junction = history.count + junctions
    junctions += 1
    // A path through the junction would lead a writer back to itself.
    let updater = updater(of: register.initial)
    for reader in initial.readers where table.version(of: initial.key, by: reader) == nil {
      add(reader, junction, .readWrite, register.initial)
    }
    for writer in register.installed.compactMap({ table.versions[$0].writer }) {
      add(junction, writer, .continuation, register.initial)
      if let updater { add(updater, writer, .readWrite, register.initial) }
    }
  }

  private mutating func addReads(of version: Int) {
    guard let writer = table.versions[version].writer else { return }
    let read = table.versions[version]
    for reader in read.readers + read.lateReaders { add(writer, reader, .writeRead, version) }
    if !table.level.hasStableReads {
      // Lost updates are permitted, so a version may have several updaters.
      for reader in read.readers where table.version(of: read.key, by: reader) != nil {
        add(writer, reader, .writeWrite, version)
      }
    } else if let updater = updater(of: version) {
      addOverwrite(by: updater, version)
    }
  }

  /// Orders each version before one of those that real time places after it. Choosing the one whose
  /// access ended first keeps the graph linear, and finds every stale read.
  private mutating func addRealTime(_ register: RegisterVersions.Register, usesReaders: Bool) {
    var spans: [(version: Int, writer: Int, ended: Access, started: Access)] = []
    for version in register.installed {
      guard let writer = table.versions[version].writer else { continue }
      var ended = end(of: writer)
      var started = start(of: writer)
      for reader in table.versions[version].readers {
        if end(of: reader).time < ended.time { ended = end(of: reader) }
        if usesReaders, start(of: reader).time > started.time { started = start(of: reader) }
      }
      spans.append((version, writer, ended, started))
    }
    spans.sort { $0.started.time > $1.started.time }
    // The two spans that end first, among the `seen` that start after the current one's end.
    var earliest: [Int] = []
    var seen = 0
    for span in spans.sorted(by: { $0.ended.time > $1.ended.time }) {
      while seen < spans.count, spans[seen].started.time > span.ended.time {
        earliest.append(seen)
        earliest.sort { spans[$0].ended.time < spans[$1].ended.time }
        if earliest.count > 2 { earliest.removeLast() }
        seen += 1
      }
      guard let next = earliest.first(where: { spans[$0].version != span.version }) else {
        continue
      }
      reasons.append(
        Reason(
          version: span.version,
          accesses: (span.ended.transaction, spans[next].started.transaction)))
      addOverwrite(by: spans[next].writer, reasons.count - 1)
    }
  }

  private func start(of transaction: Int) -> Access {
    (history[transaction].startNanoseconds, transaction)
  }

  private func end(of transaction: Int) -> Access {
    (history[transaction].knownEnd ?? .max, transaction)
  }

  func key(of edge: Edge) -> String {
    table.registers[table.versions[reasons[edge.order].version].key].key
  }

  func usesRealTime(_ edge: Edge) -> Bool { reasons[edge.order].accesses != nil }

  func reason(for edge: Edge, name: (Int) -> String) -> String {
    let source = name(edge.source)
    let target = name(edge.target)
    let key = key(of: edge).displayed
    let version = table.versions[reasons[edge.order].version]
    let value = version.value?.summary ?? "nil"
    if edge.kind == .writeRead { return "\(target) read \(source)'s value \(value) of key \(key)." }
    let later = table.version(of: version.key, by: edge.target).flatMap { table.versions[$0].value }
    let next = later?.summary ?? "nil"
    let access =
      edge.kind == .writeWrite
      ? "\(source) wrote \(value) to key \(key)" : "\(source) read \(value) from key \(key)"
    guard let (ended, started) = reasons[edge.order].accesses else {
      return version.writer == nil
        ? "\(source) read key \(key) in its initial state, without \(target)'s value \(next)."
        : "\(access), and \(target) read that value and replaced it with \(next)."
    }
    return "\(access), and \(target) wrote the later value \(next). It is later because"
      + " \(name(ended)) \(ended == version.writer ? "wrote" : "read") \(value) and ended before"
      + " \(name(started)), which \(started == edge.target ? "wrote" : "read") \(next), started."
  }
}
