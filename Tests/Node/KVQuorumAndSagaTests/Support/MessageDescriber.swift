import KVBase
import KVCommand
import KVLeaderless
import KVNodeContract
import KVSaga
import KVWire

@testable import KVAPEngine

/// Describes messages and replies for a transcript. Versions are named v1, v2 and so on, in the
/// order of their first appearance. Steps of a saga are numbered from 1.
struct MessageDescriber {
  /// The wall clock time at which the transcript's clock shows zero.
  let originMilliseconds: UInt64
  private var versions: [Version] = []

  init(originMilliseconds: UInt64) { self.originMilliseconds = originMilliseconds }

  mutating func describe(_ body: APMessage.Body) -> String {
    switch body {
    case .update(_, let record, _, _): "update \(describe([record]))"
    case .updateAnswer(_, let result): "update \(result)"
    case .read(_, let name, _, let known):
      "read \(name.key.text ?? "")" + (known == .zero ? "" : " unless it is \(describe(known))")
    case .readAnswer(_, let record): "has " + (record.map { describe($0.live) } ?? "that version")
    case .merge(_, let records): "merge \(describe(records))"
    case .mergeAnswer: "merged"
    case .round(.prepare): "anti-entropy: prepare"
    case .round(.mark(_, let time, _)): "anti-entropy: low-water mark \(describe(time))"
    case .round(.fence(_, let time)): "anti-entropy: fence through \(describe(time))"
    case .round(.fenced(_, let sums)): "anti-entropy: fenced, checksums: \(sums?.count ?? 0)"
    case .round(.commit(let time)): "anti-entropy: commit stable time \(describe(time))"
    default: "\(body)"
    }
  }

  func describe(_ entry: SagaEntry) -> String {
    switch entry {
    case .message(let message, _):
      let step = "step \(message.number + 1)"
      let name = message.operation.name
      switch message.body {
      case .step: return "execute \(step) (\(name))"
      case .compensate: return "compensate \(step) (\(name))"
      case .end: return "release the key of \(step)"
      default: return "\(step): \(message.body)"
      }
    case .answer(let response):
      let step = "step \(response.number + 1)"
      switch response.body {
      case .step(_, .applied(.added(let value, _))): return "\(step) applied, value \(value)"
      case .step(_, .refused(.outOfBounds)): return "\(step) rejected, out of bounds"
      case .undo(.undone): return "\(step) compensated"
      case .end: return "key of \(step) released"
      default: return "\(step): \(response.body)"
      }
    default: return "\(entry)"
    }
  }

  /// Returns `nil` for the messages that a holder exchanges even without a write.
  mutating func describe(delivery body: HolderMessage.Body) -> String? {
    switch body {
    case .deliver(let write, _): "deliver \(describe([write.record]))"
    case .delivered(let version, let result): "\(describe(version)) \(result)"
    case .announce, .confirm, .query, .mark, .closed: nil
    }
  }

  func describe(_ message: TwoPhaseMessage) -> String {
    switch message.step {
    case .prepare: "prepare"
    case .vote(_, let vote): if case .transaction = vote.then { "vote yes" } else { "vote no" }
    case .decide(_, let commit): "decide: \(commit == nil ? "abort" : "commit")"
    case .finish(let commit): "finish: \(commit == nil ? "abort" : "commit")"
    case .finished: "finished"
    case .end: "end the transaction"
    case .inquiry: "inquiry"
    case .refused, .declined: "\(message.step)"
    }
  }

  func describe(_ job: LeaderJob) -> String {
    var commands: [String] = []
    for case .redis(let call) in job.calls.map(\.request) {
      var reader = ByteReader(call.commands)
      while !reader.isAtEnd, let arguments = try? RedisCall.arguments(from: &reader) {
        commands.append(arguments.compactMap(\.text).joined(separator: " "))
      }
    }
    return commands.joined(separator: ", ")
  }

  func describe(_ effects: RedisEntry) -> String {
    let writes = effects.writes.all.map { "\($0.name.text ?? "") = \($0.record?.value.text ?? "")" }
    return "the job's effect " + writes.joined(separator: ", ")
  }

  mutating func describe(_ reply: Reply) -> String {
    switch reply {
    case .stored(let receipt):
      return "\(receipt.isHeld ? "held" : "stored") as \(describe(receipt.version))"
    case .values(let found, _): return describe(found.values)
    case .applied(.transaction, _): return "committed"
    case .applied(.transactionFailed(_, _, .outOfBounds), _): return "aborted, out of bounds"
    case .applied(.written, _): return "accepted"
    case .applied(.redis(let result), _):
      return result.replyList.compactMap(\.text).joined().filter { !$0.isNewline }
    case .read(.record(let record?), _):
      guard let saga = try? SagaRecord(decoding: record.value) else {
        return record.value.text ?? ""
      }
      return saga.outcome.map { "\($0)" } ?? "not ended"
    default: return "\(reply)"
    }
  }

  private mutating func describe(_ records: [KeyedRecord]) -> String {
    records.map { "\($0.name.key.text ?? "") = \(describe($0.record.live))" }
      .joined(separator: "; ")
  }

  private mutating func describe(_ values: [VersionedValue]) -> String {
    let texts = values.map { "\($0.value?.text ?? "tombstone")@\(describe($0.version))" }
    return texts.isEmpty ? "no value" : texts.joined(separator: " | ")
  }

  private mutating func describe(_ version: Version) -> String {
    if let index = versions.firstIndex(of: version) { return "v\(index + 1)" }
    versions.append(version)
    return "v\(versions.count)"
  }

  private func describe(_ time: HybridTime) -> String {
    "\(Int64(time.milliseconds) - Int64(originMilliseconds))"
  }
}
