import GoldenBytes
import KVBase

@testable import KVRaft

/// The lines of Raft's transcripts.
extension Transcript {
  mutating func note(_ now: Instant, _ text: String) {
    note(milliseconds: now.nanoseconds / 1_000_000, text)
  }

  static func describe(_ message: RaftMessage) -> String {
    let term = "t\(message.term)"
    switch message.body {
    case .voteRequest(let request):
      let name = request.isPreVote ? "pre-vote?" : request.isTransfer ? "transfer vote?" : "vote?"
      return "\(name) \(term) log \(request.lastTerm).\(request.lastIndex)"
    case .voteResponse(let response):
      return (response.isPreVote ? "pre-vote " : "vote ") + (response.granted ? "yes" : "no")
        + " \(term)"
    case .append(let request):
      let entries = request.entries.map { "\($0.term).\($0.index)" }.joined(separator: " ")
      return "append \(term) after \(request.previousTerm).\(request.previousIndex) [\(entries)] "
        + "commit \(request.commit) round \(request.round)"
    case .appendResponse(let response):
      switch response.outcome {
      case .accepted(let match): return "accepted \(term) to \(match) round \(response.round)"
      case .rejected(let previous, let hint, let hintTerm):
        return "rejected \(term) at \(previous), try \(hintTerm).\(hint) round \(response.round)"
      }
    case .heartbeat(let heartbeat):
      return "heartbeat \(term) commit \(heartbeat.commit) round \(heartbeat.round)"
    case .heartbeatResponse(let response): return "alive \(term) round \(response.round)"
    case .timeoutNow: return "take over \(term)"
    }
  }

  static func describe(_ persist: RaftOutputs.Persist) -> String {
    var parts: [String] = []
    if let state = persist.hardState {
      parts.append("term \(state.term) vote " + (state.vote.map { "\($0)" } ?? "none"))
    }
    if !persist.entries.isEmpty {
      parts.append(
        "[" + persist.entries.map { "\($0.term).\($0.index)" }.joined(separator: " ") + "]")
    }
    return parts.joined(separator: " ")
  }
}
