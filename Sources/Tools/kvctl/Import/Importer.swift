internal import KVBase
internal import KVCommandLine
internal import KVImport
internal import KVLeaderless
internal import KVText

/// Writes the records of an import concurrently, so that the last record for each key wins.
///
/// A put starts only after the previous put of its key has ended. That order also holds in an ap
/// keyspace at any level, because a client sends the latest timestamp that it has seen with each
/// write.
///
/// A retry of a failed record would overwrite the later records of its key, so those are saved for
/// the retry too. If the outcome of a put is unknown, it can still take effect after the later
/// ones, so those are also reported as failed. Neither applies to siblings, increments and members,
/// which do not overwrite each other.
///
/// An increment with an unknown outcome is never saved for the retry, which could add it twice.
struct Importer {
  enum PutResult: Sendable {
    case imported
    /// The record counts as imported, but only a holder has it so far.
    case held
    case expired
    /// The key exists, and the import keeps existing keys.
    case existing
    /// `isOutage` is whether the cluster was unavailable or the put timed out.
    case failed(String, isPermanent: Bool, isOutage: Bool = false)
    case unknown(String, isOutage: Bool = false)
    /// The put has not started, because the cluster is overloaded. If only the user's rate limit
    /// has refused it, that is no outage, however long it lasts.
    case refused(String, isOutage: Bool = true)
    /// `affectsAll` is whether the credentials were refused, rather than access to this key.
    case denied(String, affectsAll: Bool)
  }

  /// The worst result among the records of one key.
  private enum KeyState: Comparable, Sendable { case clean, failed, unknown }

  /// The records that have been read and have not ended.
  private struct Window {
    /// A link of 10 Mbit/s carries this size to two followers within the usual timeout.
    private static let maximumBytes: Int = 2 << 20
    private static let maximumSingles: Int = 1000

    var records: Int = 0
    private var singles: Int = 0
    private var bytes: Int = 0

    /// `failedBytes` are those of ended records that wait for an earlier one to be saved in order.
    func exceeds(records limit: Int, failedBytes: Int) -> Bool {
      records > limit || singles > Self.maximumSingles
        || bytes + failedBytes > Self.maximumBytes && records > 1
    }

    mutating func count(_ put: PutLanes.Put, times: Int) {
      records += times
      singles += put.lane == nil ? times : 0
      bytes += put.retainedBytes * times
    }
  }

  static let maximumParallel: Int = 8192

  let retryFile: RetryFile
  private var failures = ImportFailures()
  /// Whether permission for a record was denied.
  private(set) var wasDenied = false
  private let parallel: Int
  private let lanes: PutLanes
  private let lane: (ImportLine) -> PartitionID?
  private var window = Window()
  private let supervisor: PutSupervisor
  private var hasReportedOutage = false
  private let conflict: ConflictPolicy
  /// The keys with a failed record, by hash. Limited like the saved records.
  private var failedKeys: [UInt64: KeyState] = [:]
  private var tally = Tally()
  private var progress = Progress("import")

  private struct Tally {
    var imported = 0
    var held = 0
    var expired = 0
    var existing = 0
    /// The records that did not fail but are saved for the retry.
    var retried = 0
    var unknownIncrements: Int = 0
    /// The line that explains why the input was not read to its end.
    var stop: String?
  }

  init(
    parallel: Int, timeout: Duration, retryFile: RetryFile, conflict: ConflictPolicy,
    lane: @escaping (ImportLine) -> PartitionID?, put: @escaping PutLanes.PagePut
  ) {
    self.parallel = parallel
    self.retryFile = retryFile
    let supervisor = PutSupervisor(timeout: timeout)
    self.supervisor = supervisor
    self.lane = lane
    lanes = PutLanes { await supervisor.attempt($0, with: put) }
    self.conflict = conflict
  }

  /// Imports all records. `share` returns the fraction of the input that has been read, if known.
  mutating func run(_ reader: inout ImportReader, share: () -> Double?) async {
    var number = 0
    var readError: (any Error)?
    // In a `.env` file, a later assignment is meant to replace an earlier one.
    let acceptsRepeats: Bool =
      conflict != .lastWriteWins || reader.allowsLoss || reader.format == .env
    var siblings = SiblingFilter()
    var results = lanes.results.makeAsyncIterator()
    do {
      while var record = try acceptsRepeats ? reader.next() : siblings.next(from: &reader) {
        number += 1
        // The members of one set need not wait for each other.
        if conflict == .set, case .success(let line) = record.content {
          record.key = SetRow.key(of: line.value, in: line.key)
        }
        let put = PutLanes.Put(
          number: number, record: record, lane: (try? record.content.get()).flatMap(lane))
        window.count(put, times: 1)
        while window.exceeds(records: parallel, failedBytes: failures.waitingBytes),
          let page = await results.next()
        {
          for (put, result) in page { finish(put, result, reader) }
        }
        failures.begin(number)
        lanes.add(put)
        progress.update(count: tally.imported, share: share())
      }
    } catch {
      readError = error
    }
    while window.records > 0, let page = await results.next() {
      for (put, result) in page { finish(put, result, reader) }
    }
    progress.clear()
    if readError != nil || failures.isOverLimit { retryFile.lacksRecords = true }
    guard let readError else { return }
    tally.stop =
      "line \(reader.line): \("\(readError)".escaped); the import stopped after reading"
      + " \(Measure.records(number))\n"
  }

  /// Returns the state of the key before this result.
  private mutating func note(_ result: PutResult, of key: Bytes) -> KeyState {
    let state: KeyState =
      switch result {
      case .imported, .held, .expired, .existing: .clean
      case .failed, .refused, .denied: .failed
      case .unknown: .unknown
      }
    guard state != .clean || !failedKeys.isEmpty else { return .clean }
    let hash: UInt64 = XXH3.hash(key)
    let before: KeyState = failedKeys[hash] ?? .clean
    if state > before, failedKeys.count < ImportFailures.maximumKept { failedKeys[hash] = state }
    return before
  }

  private mutating func finish(_ put: PutLanes.Put, _ result: PutResult, _ reader: ImportReader) {
    window.count(put, times: -1)
    let record: ImportRecord = put.record
    var before: KeyState = .clean
    if conflict == .lastWriteWins, let key: Bytes = record.key { before = note(result, of: key) }
    var problem: ImportFailures.Problem?
    var isRetried = false
    switch result {
    case .unknown(let text, _) where conflict == .counter:
      // Only the first failures are shown, and no file has this record.
      progress.clear()
      let key: String = Escaping.printable(record.key?.array ?? [])
      let cause = String(text.prefix { $0 != ";" }).escaped
      Console.err("\(record.place): outcome unknown for counter '\(key)': \(cause)")
      tally.unknownIncrements += 1
    case .failed(let text, let isPermanent, _): problem = .init(text, isPermanent: isPermanent)
    case .unknown(let text, _), .refused(let text, _): problem = .init(text, isPermanent: false)
    case .denied(let text, _):
      problem = .init(text, isPermanent: false)
      wasDenied = true
    case .expired: tally.expired += 1
    case .existing: tally.existing += 1
    case .imported, .held:
      if case .held = result { tally.held += 1 }
      if before == .unknown {
        problem = .init(
          "the record was written, but an earlier record for its key has an unknown outcome and"
            + " may still overwrite it", isPermanent: false)
      } else {
        isRetried = before == .failed
        tally.imported += 1
        tally.retried += isRetried ? 1 : 0
      }
    }
    problem?.place = record.place
    for message in failures.end(put.number, record.text, problem, isRetried: isRetried) {
      progress.clear()
      Console.err(message)
    }
    for line in failures.takeLines() { retryFile.append(line, reader.framing) }
    if record.text == nil { retryFile.lacksRecords = true }
    if !hasReportedOutage, supervisor.hasStopped {
      hasReportedOutage = true
      progress.clear()
      Console.err(
        "the cluster is unavailable or overloaded: no put has succeeded for three timeouts; the"
          + " remaining records are not sent and count as failed")
    }
  }

  /// Whether all of the input was read and no record failed.
  var isComplete: Bool { failures.count + tally.unknownIncrements == 0 && tally.stop == nil }

  /// `path` is the file with the failed records, and `command` imports that file.
  func summary(path: String?, command: String) -> String {
    var text = tally.stop ?? ""
    text += "\(Measure.records(tally.imported)) imported in \(Measure.decimal(progress.seconds)) s"
    if tally.expired > 0 {
      text += ", \(Measure.grouped(tally.expired)) left out as already expired"
    }
    if tally.existing > 0 {
      text += ", \(Measure.grouped(tally.existing)) left out because the key exists"
    }
    text += failures.summary(
      path: path, command: command, isSaveRequested: retryFile.isRequested,
      isRepeatable: conflict != .counter)
    if tally.unknownIncrements > 0 {
      text +=
        "\nthe outcome of \(Measure.counted(tally.unknownIncrements, "increment")) is unknown. Such"
        + " records are not saved for a retry, which could add twice; compare the counters that are"
        + " listed above with the input"
    }
    if conflict == .counter, !isComplete, tally.imported + tally.unknownIncrements > 0 {
      text += "\nimporting the whole input into this keyspace again would add those records twice"
    }
    if tally.held > 0 {
      text += "\n" + Context.heldNote("the nodes hold \(Measure.records(tally.held))")
    }
    guard let path, tally.retried > 0 else { return text }
    return text + "\n\(path) also has \(Measure.records(tally.retried)) that did not fail, so that"
      + " the last record for each key still wins after the retry"
  }
}
