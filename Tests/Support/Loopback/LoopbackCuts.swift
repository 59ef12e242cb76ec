import KVBase
import KVCommand
import KVLoop
import KVWire

/// The cuts of the server's only partition, whose keyspaces always seem to have a saved view.
struct LoopbackCuts: Sendable {
  /// This many of the next requests for the records of an earlier cut find it lost.
  var losses: Int = 0
  private(set) var requests: [CutRequest] = []

  func count(of step: CutRequest.Step) -> Int { requests.count { $0.step == step } }

  /// Turns the reply to a multi-get or a scan into the reply to the same read in a cut.
  mutating func reply(to request: CutRequest, plain: Reply) -> Reply {
    guard case .read(let result, let receipt) = plain else { return plain }
    requests.append(request)
    var status = CutStatus(request.step == .uncut ? .uncut : .served)
    status.awaitsRelease = true
    status.elapsedMilliseconds = request.includesLifetimes ? 0 : nil
    if request.step == .read, losses > 0 {
      losses -= 1
      status.kind = .lost
    }
    var page = GroupPage([], more: false, receipt, cut: status)
    guard request.step.readsRecords, status.kind != .lost else { return .pages([page]) }
    if case .page(let records, let more) = result {
      page.records = records
      page.more = more
    } else if case .records(let records) = result {
      page.records = records.map(ScannedRecord.init(found:))
    }
    return .pages([page])
  }
}

extension LoopbackServer {
  /// Starts a server with cuts, whose keys are the numbers from 10000 on.
  static func startWithCuts(keys: Int, losses: Int = 0) async throws -> LoopbackServer {
    let server = try await start()
    server.shared.withLock {
      $0.cuts = LoopbackCuts()
      $0.cuts?.losses = losses
      $0.adjustMap = { $0.version = .sixth }
    }
    await withCheckedContinuation { continuation in
      let posted: Bool = server.loop.post {
        for key in 10000..<10000 + keys {
          server.data[Bytes("\(key)")] = Record(version: LogIndex(1), value: "v")
        }
        continuation.resume()
      }
      precondition(posted, "the loop refuses work")
    }
    return server
  }

  var cuts: LoopbackCuts { shared.withLock { $0.cuts } ?? LoopbackCuts() }
}
