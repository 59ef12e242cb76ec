import GoldenBytes
import KVBase
import KVCommand
import KVRaft
import KVSaga
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// Three nodes whose leader jobs, client replies and messages about ap keys, sagas and transactions
/// go into a transcript, in the order of their delivery. A Raft entry for a saga, a transaction, a
/// put or a job appears once, when it is first replicated. Other Raft messages and periodic queries
/// of clocks and holders are left out.
final class TranscribedCluster {
  let cluster: TestCluster
  private(set) var transcript = Transcript()
  /// Selects the messages that the network loses, by their description.
  var loses: (String) -> Bool = { _ in false }
  private var describer: MessageDescriber
  private var replicated: Set<[UInt64]> = []
  /// The requests whose replies are not in the transcript yet.
  private var pending: [(node: Int, stream: UInt32)] = []

  /// Starts the transcript of a cluster that has been set up.
  init(_ cluster: TestCluster) {
    self.cluster = cluster
    describer = MessageDescriber(
      originMilliseconds: cluster.now.wallMilliseconds - cluster.milliseconds)
    for node in cluster.nodes { node.startedLeaderJobs = [] }
    cluster.loses = { [unowned self] from, to, frame in
      noteProgress()
      do { return try transcribe(frame, from: from, to: to) } catch { Issue.record(error) }
      return false
    }
  }

  func step(_ text: String) { transcript.title(text) }

  @discardableResult
  func roundTrip(_ node: Int, _ text: String, _ request: Request) throws -> Reply {
    noteRequest(text, to: node)
    let reply = try cluster.roundTrip(node, request, timeout: 1000)
    noteProgress()
    return try #require(reply, "no reply to \(text)")
  }

  /// Sends a request without waiting for its reply, and returns its stream.
  func send(_ node: Int, _ text: String, _ request: Request) throws -> UInt32 {
    let stream = cluster.nextStream
    noteRequest(text, to: node)
    cluster.nextStream += 1
    var writer = ByteWriter()
    request.encode(into: &writer)
    try cluster.send(node, stream: stream, writer.take())
    try cluster.deliver()
    noteProgress()
    return stream
  }

  /// Advances the clock until the condition holds. The test fails if that takes 10 seconds.
  func run(until condition: () -> Bool, sourceLocation: SourceLocation = #_sourceLocation) throws {
    let deadline = cluster.milliseconds + 10_000
    while !condition(), cluster.milliseconds < deadline { try cluster.run(milliseconds: 10) }
    noteProgress()
    #expect(cluster.milliseconds < deadline, sourceLocation: sourceLocation)
  }

  private func note(_ text: String) { transcript.note(milliseconds: cluster.milliseconds, text) }

  private func noteRequest(_ text: String, to node: Int) {
    note("client > n\(node + 1)  \(text)")
    pending.append((node, cluster.nextStream))
  }

  /// Notes the new replies, and then the jobs that have started.
  private func noteProgress() {
    for (node, stream) in exchange(&pending, with: []) {
      if let reply = cluster.nodes[node].replies.last(where: { $0.stream == stream })?.reply {
        note("n\(node + 1) > client  \(describer.describe(reply))")
      } else {
        pending.append((node, stream))
      }
    }
    for (at, node) in cluster.nodes.enumerated() {
      for job in exchange(&node.startedLeaderJobs, with: []) {
        note("n\(at + 1) starts    a job for \(describer.describe(job))")
      }
    }
  }

  /// Notes the messages of a frame, and returns whether the frame is lost.
  private func transcribe(_ frame: Frame, from: Int, to: Int) throws -> Bool {
    guard frame.type == .peer else { return false }
    var reader = ByteReader(frame.payload)
    var envelope: PeerEnvelope?
    var lines: [String] = []
    let route = "n\(from + 1) > n\(to + 1)      "
    while !reader.isAtEnd {
      switch try PeerPayload(from: &reader, after: &envelope) {
      case .partition(let message): lines.append(route + describer.describe(message.body))
      case .holder(let message):
        if let text = describer.describe(delivery: message.body) { lines.append(route + text) }
      case .saga(let message) where message.kind == .transaction:
        lines.append(route + describer.describe(try TwoPhaseMessage(decoding: message.entry)))
      case .saga(let message):
        lines.append(route + describer.describe(try SagaEntry(decoding: message.entry)))
      case .clock(let message) where !pending.isEmpty:
        let text = if case .request = message.body { "query clock" } else { "clock" }
        lines.append(route + text)
      case .group(let message):
        lines += try newEntries(in: message).map { "n\(from + 1) \($0)" }
      case .clock, .move, .verification, .disk, .heartbeat, .port, .catchUp, .vitals: break
      }
    }
    let isLost = lines.contains(where: loses)
    for line in lines { note(line + (isLost ? "  (lost)" : "")) }
    return isLost
  }

  private func newEntries(in message: PeerMessage) throws -> [String] {
    guard case .raft(.append(let append)) = message.body else { return [] }
    return try append.entries.compactMap { entry in
      guard entry.kind == .command,
        replicated.insert([UInt64(message.group.rawValue), entry.index.rawValue]).inserted
      else { return nil }
      switch try Command(decoding: entry.payload).body {
      case .saga(let bytes):
        return "logs \(message.group)   \(describer.describe(try SagaEntry(decoding: bytes)))"
      case .mutate(keyspace: .sagas, _, _): return "logs \(message.group)   start the saga"
      case .mutate(_, let key, .put(let put)):
        return "logs \(message.group)   put \(key.text ?? "") = \(put.value.text ?? "")"
      case .begin: return "logs \(message.group)   start the transaction"
      case .twoPhase(let step): return "logs \(message.group)   \(describer.describe(step))"
      case .redis(let effects): return "logs \(message.group)   \(describer.describe(effects))"
      default: return nil
      }
    }
  }
}
