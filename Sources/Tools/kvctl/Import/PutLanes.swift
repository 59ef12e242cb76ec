internal import KVBase
internal import KVClient
internal import KVCommandLine
internal import KVImport
internal import KVText

/// Collects the records of an import into pages, with a lane for each partition.
///
/// A lane sends a page when that is full or when it has none in flight, so slow input is not
/// delayed. A record enters its lane only after the previous record of its key has ended.
final class PutLanes: Sendable {
  struct Put: Sendable {
    let number: Int
    let record: ImportRecord
    /// A record without a lane is sent alone.
    let lane: PartitionID?

    var bytes: Int { (record.key?.count ?? 0) + record.valueBytes }
    /// Also counts the text of a record that has failed, or whose other fields are ignored.
    var retainedBytes: Int { max(bytes, record.text?.count ?? 0) }
  }

  typealias PagePut = @Sendable ([ImportLine]) async -> [Importer.PutResult]
  typealias Ended = (put: Put, result: Importer.PutResult)

  private struct Lane {
    var page: [Put] = []
    var bytes: Int = 0
    var pagesInFlight: Int = 0

    mutating func takePage() -> [Put] {
      bytes = 0
      pagesInFlight += 1
      return exchange(&page, with: [])
    }
  }

  private struct State {
    var lanes: [PartitionID: Lane] = [:]
    /// Has each key with a record in a lane or in flight, and its further records.
    var successors: [Bytes: ArraySlice<Put>] = [:]

    /// Returns a page that is ready to be sent.
    mutating func enter(_ put: Put) -> [Put]? {
      guard let id: PartitionID = put.lane else { return [put] }
      var lane: Lane = lanes.removeValue(forKey: id) ?? Lane()
      defer { lanes[id] = lane }
      lane.page.append(put)
      lane.bytes += put.bytes
      let isFull: Bool = lane.page.count >= WritePages.keys || lane.bytes >= WritePages.bytes
      return isFull || lane.pagesInFlight == 0 ? lane.takePage() : nil
    }

    /// Returns the pages that are ready to be sent.
    mutating func end(_ page: [Put]) -> [[Put]] {
      var ready: [[Put]] = []
      for case let key? in page.lazy.map(\.record.key) {
        guard var waiting = successors.removeValue(forKey: key), let next = waiting.popFirst()
        else { continue }
        successors[key] = waiting
        if let full: [Put] = enter(next) { ready.append(full) }
      }
      guard let id: PartitionID = page[0].lane, var lane: Lane = lanes[id] else { return ready }
      lane.pagesInFlight -= 1
      if lane.pagesInFlight == 0, !lane.page.isEmpty { ready.append(lane.takePage()) }
      lanes[id] = lane
      return ready
    }
  }

  /// The results of each page. A key's results arrive in the order of its records.
  let results: AsyncStream<[Ended]>
  private let output: AsyncStream<[Ended]>.Continuation
  private let send: PagePut
  private let state = Locked(State())

  init(send: @escaping PagePut) {
    (results, output) = AsyncStream.makeStream()
    self.send = send
  }

  func add(_ put: Put) {
    let ready: [Put]? = state.withLock { state in
      guard let key: Bytes = put.record.key else { return [put] }
      if state.successors[key]?.append(put) != nil { return nil }
      state.successors[key] = []
      return state.enter(put)
    }
    if let ready { start(ready) }
  }

  private func start(_ page: [Put]) {
    Task {
      output.yield(zip(page, await results(of: page)).map { ($0, $1) })
      for next in state.withLock({ $0.end(page) }) { start(next) }
    }
  }

  private func results(of page: [Put]) async -> [Importer.PutResult] {
    // An invalid record has no lane, so it is alone.
    if case .failure(let error) = page[0].record.content {
      return [.failed(error.description, isPermanent: true)]
    }
    return await send(page.compactMap { try? $0.record.content.get() })
  }
}
