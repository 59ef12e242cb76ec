internal import KVAPEngine
import KVBase
internal import KVCPEngine
import KVCommand
internal import KVNodeContract
import KVNodeCore
import KVRaft
import KVSaga
import KVWire

/// Formats network items for the event trace.
extension SimulatedItem {
  var text: String {
    switch self {
    case .dial: return "connection request"
    case .accepted: return "connection accepted"
    case .end: return "connection closed"
    case .frame(let frame): return Self.text(frame)
    }
  }

  private static func text(_ frame: Frame) -> String {
    let payload = frame.payload
    guard frame.type == .peer else {
      return "\(frame.type) \(frame.stream) (\(payload.count) bytes)"
    }
    var parts: [String] = []
    var reader = ByteReader(payload)
    var envelope: PeerEnvelope?
    while !reader.isAtEnd, let payload = try? PeerPayload(from: &reader, after: &envelope) {
      switch payload {
      case .group(let message):
        parts.append("\(message.group) term \(message.term) \(Self.text(message.body))")
      case .partition(let message):
        parts.append(
          "\(message.partition) stable \(message.stable) \(Self.short("\(message.body)"))")
      case .clock(let message): parts.append("clock \(Self.short("\(message.body)"))")
      case .vitals(let notice): parts.append(Self.short("\(notice.vitals)"))
      case .catchUp(let notice): parts.append(Self.short("\(notice.demand)"))
      case .port(let message): parts.append("\(message.topic)")
      case .disk(let notice): parts.append(notice.isFull ? "disk full" : "disk has space")
      case .holder(let message): parts.append("holder \(message.body)")
      case .heartbeat(let message): parts.append("shared \(message.kind) \(message.round)")
      case .move(let report): parts.append("\(report.group) finished move \(report.number)")
      case .verification(let message): parts.append("verify \(Self.short("\(message.body)"))")
      case .saga(let post) where post.kind == .transaction:
        let step = (try? TwoPhaseMessage(decoding: post.entry)).map { "\($0.run) \($0.step)" }
        parts.append("transaction message for \(post.group): \(step ?? "undecodable")")
      case .saga(let post) where post.kind == .atomicRead:
        let step = (try? AtomicReadMessage(decoding: post.entry)).map { "\($0.attempt) \($0.step)" }
        parts.append("atomic read message for \(post.group): \(step ?? "undecodable")")
      case .saga(let post):
        let entry = (try? SagaEntry(decoding: post.entry)).map { Self.short("\($0)") }
        parts.append("saga message for \(post.group): \(entry ?? "undecodable")")
      }
    }
    return parts.joined(separator: "; ")
  }

  private static func text(_ body: PeerMessage.Body) -> String {
    switch body {
    case .raft(.append(let append)):
      let entries = append.entries.map { "\($0.index)@\($0.term)" }.joined(separator: " ")
      return "append after \(append.previousIndex)@\(append.previousTerm) [\(entries)] commit "
        + "\(append.commit) round \(append.round)"
    case .raft(let raft): return Self.short("\(raft)")
    case .snapshot(.chunk(let transfer, let sequence, let isLast, let bytes)):
      return "chunk \(sequence) of \(transfer), \(bytes.count) bytes\(isLast ? ", the last" : "")"
    case .retain(let index, _, _): return "retain the entries after \(index)"
    case .snapshot(let other): return Self.short("\(other)")
    }
  }

  /// Strips module and type names from a reflected description, to keep the trace readable.
  private static func short(_ text: String) -> String {
    text.split(separator: "(", omittingEmptySubsequences: false).map { part in
      guard let dot = part.lastIndex(of: "."), part[..<dot].contains("KV") else { return part }
      return part[part.index(after: dot)...]
    }.joined(separator: "(")
  }
}
