import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import KVWire

/// Delivers the prepare and the finish of a committed run to a participant again. The participant
/// then holds a second copy of its part, which the second finish names but must not write.
///
/// The second copy's vote is delayed, because the coordinator would answer it with a release before
/// a read could meet the copy. An unreliable link can do all of this, but rarely in this order.
struct RepeatedRuns {
  private struct Part: Hashable {
    let run: RunID
    let group: GroupID
  }

  /// The longest time between the repeated prepare and the repeated finish, in nanoseconds.
  private static let longestGap: UInt64 = 100_000_000

  /// The frames with the prepares that have not been followed by a finish yet.
  private var prepares: [Part: (frame: Frame, envelope: PeerEnvelope?)] = [:]
  /// The repeated parts that have not voted again yet.
  private var repeated: Set<Part> = []

  /// Returns the frames to deliver in place of `frame`, with their delays in nanoseconds.
  mutating func deliveries(of frame: Frame, _ random: inout SeededRandom) -> [(Frame, UInt64)] {
    var ownDelay: UInt64 = 0
    var repetitions: [(Frame, UInt64)] = []
    var reader = ByteReader(frame.payload)
    var envelope: PeerEnvelope?
    while reader.remaining > 0, let payload = try? PeerPayload(from: &reader, after: &envelope) {
      guard case .saga(let post) = payload, post.kind == .transaction,
        let message = try? TwoPhaseMessage(decoding: post.entry)
      else { continue }
      let part = Part(run: message.run, group: post.group)
      switch message.step {
      case .prepare: prepares[part] = (frame, envelope)
      case .finish(let commit):
        // After an election, the prepare's frame would not suit this connection.
        guard let prepare = prepares.removeValue(forKey: part), prepare.envelope == envelope,
          commit != nil, random.chance(1, in: 8)
        else { break }
        repeated.insert(part)
        let delay: UInt64 = 20_000_000 + random.below(30_000_000)
        repetitions += [(prepare.frame, delay), (frame, delay + random.below(Self.longestGap))]
      case .vote(let vote, _):
        let voter = Part(run: message.run, group: GroupID(partition: vote.partition))
        if repeated.remove(voter) != nil { ownDelay = Self.longestGap }
      default: break
      }
    }
    return [(frame, ownDelay)] + repetitions
  }
}
