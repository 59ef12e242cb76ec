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

/// Three nodes whose ap messages, saga messages and client replies go into a transcript, in the
/// order of their delivery. A saga entry in a Raft log appears once, when it is first replicated.
/// Other Raft messages and periodic clock queries are left out.
final class TranscribedCluster {
  let cluster: TestCluster
  private(set) var transcript = Transcript()
  /// Selects the messages that the network loses, by their description.
  var loses: (String) -> Bool = { _ in false }
  private var describer: MessageDescriber
  private var replicated: Set<[UInt64]> = []
  /// The request whose reply is not in the transcript yet.
  private var pending: (node: Int, stream: UInt32)?

  /// Starts the transcript of a cluster that has been set up.
  init(_ cluster: TestCluster) {
    self.cluster = cluster
    describer = MessageDescriber(
      originMilliseconds: cluster.now.wallMilliseconds - cluster.milliseconds)
    cluster.loses = { [unowned self] from, to, frame in
      noteReply()
      do { return try transcribe(frame, from: from, to: to) } catch { Issue.record(error) }
      return false
    }
  }

  func step(_ text: String) { transcript.title(text) }

  @discardableResult
  func ask(_ node: Int, _ text: String, _ request: Request) throws -> Reply {
    note("client > n\(node + 1)  \(text)")
    pending = (node, cluster.nextStream)
    let reply = try cluster.ask(node, request, timeout: 1000)
    noteReply()
    return try #require(reply, "no reply to \(text)")
  }

  /// Advances the clock until the condition holds. The test fails if that takes 10 seconds.
  func run(until condition: () -> Bool, sourceLocation: SourceLocation = #_sourceLocation) throws {
    let deadline = cluster.milliseconds + 10_000
    while !condition(), cluster.milliseconds < deadline { try cluster.run(milliseconds: 10) }
    #expect(cluster.milliseconds < deadline, sourceLocation: sourceLocation)
  }

  private func note(_ text: String) { transcript.note(milliseconds: cluster.milliseconds, text) }

  private func noteReply() {
    guard let (node, stream) = pending,
      let reply = cluster.nodes[node].replies.last(where: { $0.stream == stream })?.reply
    else { return }
    pending = nil
    note("n\(node + 1) > client  \(describer.describe(reply))")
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
      case .saga(let message):
        lines.append(route + describer.describe(try SagaEntry(decoding: message.entry)))
      case .clock(let message) where pending != nil:
        let text = if case .request = message.body { "query clock" } else { "clock" }
        lines.append(route + text)
      case .group(let message):
        lines += try newSagaEntries(in: message).map { "n\(from + 1) \($0)" }
      case .clock, .move, .verification, .disk, .heartbeat: break
      }
    }
    let isLost = lines.contains(where: loses)
    for line in lines { note(line + (isLost ? "  (lost)" : "")) }
    return isLost
  }

  private func newSagaEntries(in message: PeerMessage) throws -> [String] {
    guard case .raft(.append(let append)) = message.body else { return [] }
    return try append.entries.compactMap { entry in
      guard entry.kind == .command,
        replicated.insert([UInt64(message.group.rawValue), entry.index.rawValue]).inserted
      else { return nil }
      switch try Command(decoding: entry.payload).body {
      case .saga(let bytes):
        return "logs \(message.group)   \(describer.describe(try SagaEntry(decoding: bytes)))"
      case .mutate(keyspace: .sagas, _, _): return "logs \(message.group)   start the saga"
      default: return nil
      }
    }
  }
}
